/** Stands in for the toolkit's schema, and validates nothing. */
export class ObjectSchema {
    withRequiredProperty(_name: string): this {
        return this;
    }
}
