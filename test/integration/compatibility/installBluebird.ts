// Many older services begin with this line.
globalThis.Promise = require('bluebird');
