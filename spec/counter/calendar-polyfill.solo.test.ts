/** Calendar periods on a runtime without Temporal, where the polyfill takes over. */
Reflect.deleteProperty(globalThis, 'Temporal');
await import('./calendars.ts');
