#!/usr/bin/env node
import module from 'node:module';
import { basename, join } from 'node:path';

// This file must run on old versions of Node.js, so that they can report that they are too old.
if (Number.parseInt(process.version.slice(1), 10) < 26) {
  console.error(
    `Quorate needs Node.js 26 or newer, but this is ${process.version}. Install it from https://nodejs.org`,
  );
  process.exit(1);
}
// A container's first process gets no default action for a signal, so it would ignore one that arrives before a handler is installed.
if (process.pid === 1)
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'])
    process.on(signal, (_, number) => process.listenerCount(signal) === 1 && process.exit(128 + number));
const { dirname } = import.meta;
// Type stripping and compilation take much of the startup time. The cache is skipped if it isn't writable.
if (basename(dirname) === 'src') {
  // Worker threads use the cache only through this variable. Without it, each loads its own copy of the type stripper.
  process.env.NODE_COMPILE_CACHE ??= join(dirname, '..', 'node_modules', '.cache', 'quorate');
  module.enableCompileCache();
  // Importing node:http evaluates these exports, which load all of fetch. The bundle avoids that in its own way.
  const http = process.getBuiltinModule('node:http');
  for (const name of ['WebSocket', 'CloseEvent', 'MessageEvent']) Reflect.deleteProperty(http, name);
}
await import('./app/main.ts').catch((error) => {
  if (error.code !== 'unsupported-platform') throw error;
  console.error(error.message);
  process.exit(1);
});
