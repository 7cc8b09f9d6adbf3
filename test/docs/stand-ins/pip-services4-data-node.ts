/** Stands in for the toolkit's schemas, and validates nothing. */
export class ObjectSchema {
    withRequiredProperty(_name: string): this {
        return this;
    }
}

export { ObjectSchema as Schema };
