/** Preloaded into the CLI, so that it takes the system for Windows. */
Object.defineProperty(process, 'platform', { value: 'win32' });
