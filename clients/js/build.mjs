// Usage: node build.mjs DIRECTORY
// Compiles the client as ES modules into DIRECTORY, and as CommonJS into DIRECTORY/cjs. Both npm packages contain the result.
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const project = fileURLToPath(new URL('.', import.meta.url));
const tsc = join(project, '../../node_modules/typescript/bin/tsc');

function compile(directory, ...options) {
  execFileSync(process.execPath, [tsc, '--project', project, '--outDir', directory, ...options], {
    stdio: 'inherit',
  });
  for (const name of readdirSync(directory).filter((name) => name.endsWith('.d.ts'))) {
    const file = join(directory, name);
    // This marker would make TypeScript reject an instance from any other copy of the client. See src/brand.ts.
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/^ *#private;\r?\n/gm, ''));
  }
}

const esm = resolve(process.argv[2]);
const cjs = join(esm, 'cjs');
compile(esm);
compile(cjs, '--module', 'commonjs', '--moduleResolution', 'bundler', '--verbatimModuleSyntax', 'false');
writeFileSync(join(cjs, 'package.json'), '{ "type": "commonjs", "sideEffects": false }\n');
