#!/usr/bin/env node
import module from 'node:module';
import { basename, join } from 'node:path';

// This file must run on old versions of Node.js, so that they can report that they are too old.
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major < 24 || (major === 24 && minor < 9)) {
  console.error(
    `quorate needs Node.js 24.9 or newer, this is ${process.version}. On Linux x64 with glibc, bin/quorate uses ` +
      'its own. Elsewhere, install it from https://nodejs.org',
  );
  process.exit(1);
}
const { dirname } = import.meta;
// Type stripping and compilation take much of the startup time. The cache is skipped if it isn't writable.
if (basename(dirname) === 'src') {
  module.enableCompileCache(join(dirname, '..', 'node_modules', '.cache', 'quorate'));
}
await import('./main.ts').catch((error) => {
  if (error.code !== 'unsupported-platform') throw error;
  console.error(error.message);
  process.exit(1);
});
