import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { checkOut, hasCommit } from '../../testbed/check-out.ts';
import { NodeProcess } from '../../testbed/cluster/processes.ts';

/** A version of Quorate. */
export interface Code {
  readonly name: string;
  /** The directory of its sources. */
  readonly checkout: string;
  /** Its entry point. */
  readonly program: string;
  /** The source of its JavaScript client. */
  readonly client: string;
}

const ROOT = join(import.meta.dirname, '../..');
const CACHE = join(ROOT, 'node_modules/.cache/quorate-bench');
const SOURCE = 'src/quorate.mjs';
/** Until 2.1, the client was in `client`. */
const CLIENT = '{clients/js,client}/src/quorate.ts';
/** The files that the package has as they are, and those that its bundle is built from. */
const COPIED = ['bin/*'];
const BUNDLED = [
  '{src,clients/js/src,client/src,dashboard,scripts}/**',
  'package{,-lock}.json',
  'rollup.config.mjs',
];

export const THIS_CODE: Code = {
  name: 'this code',
  checkout: ROOT,
  client: clientIn(ROOT),
  get program() {
    return NodeProcess.defaultProgram;
  },
};

let isFromSource = false;

/** Makes every node run the built package, as users do, or else the sources. */
export function chooseCode(sources: boolean): void {
  isFromSource = sources;
  NodeProcess.defaultProgram = programOf(THIS_CODE.name, ROOT);
}

/** Resolves `--against`: a checkout with its own node_modules, or a commit, which is built with this checkout's. */
export function otherCode(against: string): Code {
  const directory = resolve(against);
  if (fs.existsSync(join(directory, SOURCE))) return codeIn(directory, nameOf(directory));
  if (!hasCommit(against))
    throw new Error(
      `--against needs a commit of this repository or a directory with ${SOURCE}; got ${against}`,
    );
  return codeIn(checkOut(against, fs.mkdtempSync(join(tmpdir(), 'former-'))), against);
}

function codeIn(checkout: string, name: string): Code {
  return { name, checkout, program: programOf(name, checkout), client: clientIn(checkout) };
}

function clientIn(checkout: string): string {
  return join(checkout, ...fs.globSync(CLIENT, { cwd: checkout }));
}

/** Results are published, so they name a checkout by its commit rather than its path. */
function nameOf(directory: string): string {
  if (!fs.existsSync(join(directory, '.git'))) return basename(directory);
  return execFileSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: directory, encoding: 'utf8' }).trim();
}

/** Each version starts through its own launcher, because the launcher's flags determine much of its memory. */
function programOf(name: string, checkout: string): string {
  if (isFromSource) return join(checkout, SOURCE);
  const home = join(CACHE, digestOf(checkout));
  if (!fs.existsSync(home)) {
    console.log(`building the package of ${name}, which --sources would skip`);
    build(checkout, home);
  }
  return join(home, 'bin/quorate');
}

/** Changes whenever the package would, including with uncommitted changes. */
function digestOf(checkout: string): string {
  const hash = createHash('sha256');
  for (const file of fs.globSync([...COPIED, ...BUNDLED], { cwd: checkout }).sort()) {
    const path = join(checkout, file);
    if (fs.statSync(path).isFile()) hash.update(`${file}\0`).update(fs.readFileSync(path));
  }
  return hash.digest('hex').slice(0, 16);
}

/** Builds the parts of the package that a node uses. `home` appears only once it is complete. */
function build(checkout: string, home: string): void {
  fs.mkdirSync(CACHE, { recursive: true });
  const draft = fs.mkdtempSync(`${home}-`);
  try {
    const rollup = createRequire(join(checkout, SOURCE)).resolve('rollup/dist/bin/rollup');
    execFileSync(process.execPath, [rollup, '--config', '--dir', join(draft, 'dist')], {
      cwd: checkout,
      stdio: 'pipe',
    });
    for (const file of fs.globSync(COPIED, { cwd: checkout }))
      fs.cpSync(join(checkout, file), join(draft, file));
    if (digestOf(checkout) !== basename(home)) throw new Error('the sources changed during the build');
    // Another run may have built it meanwhile.
    if (!fs.existsSync(home)) fs.renameSync(draft, home);
  } finally {
    fs.rmSync(draft, { recursive: true, force: true });
  }
}
