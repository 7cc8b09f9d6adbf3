import { Descriptor, Factory, type IContext } from 'pip-services4-components-node';
import { HttpEndpoint } from 'pip-services4-http-node';
import { drainable } from './drainable.js';

class DrainingHttpEndpoint extends HttpEndpoint {
    #drain?: () => Promise<void>;

    override async open(context: IContext): Promise<void> {
        if (this.isOpen()) return;
        await super.open(context);
        this.#drain = drainable(this.getServer().server);
    }

    override async close(context: IContext): Promise<void> {
        if (this.isOpen()) await this.#drain?.();
        await super.close(context);
    }
}

export const drainingHttpFactory = new Factory();
drainingHttpFactory.registerAsType(
    new Descriptor('pip-services', 'endpoint', 'http', '*', '1.0'),
    DrainingHttpEndpoint,
);
