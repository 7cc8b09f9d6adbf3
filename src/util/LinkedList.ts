/** A node of a circular list. A node that is in no list links to itself. */
export class ListNode<T> {
    readonly value: T | undefined;
    previous: ListNode<T> = this;
    next: ListNode<T> = this;

    constructor(value?: T) {
        this.value = value;
    }

    /** Removes the node from its list. Does nothing if the node is in no list. */
    remove(): void {
        this.previous.next = this.next;
        this.next.previous = this.previous;
        this.previous = this.next = this;
    }
}

/**
 * A doubly linked list, for collections whose members come and go with every lock operation.
 *
 * A `Set` would be simpler, but it keeps replacing its hash table when members change that often. The old tables, and
 * the members in them, stay in memory until the next full garbage collection. In a benchmark, that more than doubled
 * the time spent collecting garbage.
 */
export class LinkedList<T extends object> {
    readonly #sentinel = new ListNode<T>();

    get isEmpty(): boolean {
        return this.#sentinel.next === this.#sentinel;
    }

    add(value: T): ListNode<T> {
        const node = new ListNode(value);
        node.previous = this.#sentinel.previous;
        node.next = this.#sentinel;
        node.previous.next = node.next.previous = node;
        return node;
    }

    /** Removes and returns the oldest member. */
    shift(): T | undefined {
        const first = this.#sentinel.next;
        if (first !== this.#sentinel) first.remove();
        return first.value;
    }

    /** Returns the members, or the first `limit` that match, in the order in which they were added. */
    toArray(matches?: (value: T) => boolean, limit = Infinity): T[] {
        const values: T[] = [];
        for (let node = this.#sentinel.next; node.value !== undefined; node = node.next) {
            if ((matches?.(node.value) ?? true) && values.push(node.value) === limit) break;
        }
        return values;
    }
}

/** Must be a power of two, because `listFor` selects a list with a bit mask. */
const LIST_COUNT = 256;

/**
 * A fixed number of linked lists, selected by the hash of a name, so that a search by name has to scan only one short
 * list. A `Map` would be simpler, but costs 20% more CPU under load.
 */
export class ListTable<T extends object> {
    readonly #lists = Array.from<LinkedList<T> | undefined>({ length: LIST_COUNT });

    get isEmpty(): boolean {
        return this.#lists.every((list) => list?.isEmpty !== false);
    }

    /**
     * Returns the list that holds the entries for a name, such as a lock key. If `secondName` is given, both names
     * select the list. Different names can hash to the same list, so the caller must filter the entries that it reads.
     */
    listFor(name: string, secondName = ''): LinkedList<T> {
        return (this.#lists[(hash(name) + hash(secondName)) & (LIST_COUNT - 1)] ??= new LinkedList());
    }
}

function hash(text: string): number {
    let value = 0;
    for (let index = 0; index < text.length; index++) value = (31 * value + text.charCodeAt(index)) | 0;
    return value;
}
