import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import test from 'ava';

/** The folders and top-level files of src, the dashboard and the client. Each may import only the ones after it. */
const LAYERS = [
  'main',
  'cli',
  'dashboard',
  'server',
  'node',
  'grpc',
  'http',
  'resp',
  'lua',
  'auth',
  'membership',
  'backup',
  'statistics',
  'api',
  'settings',
  'sync',
  'trace',
  'engine',
  'transport',
  'store',
  'codec',
  'cluster',
  'policy',
  'counter',
  'paxos',
  'security',
  'overload',
  'net',
  'runtime',
  'observe',
  'bytes',
  'error-codes',
  'limits',
  'client',
];

const PROTOCOLS = ['grpc', 'http', 'resp'];

/** The files of the dashboard that the CLI shares, so that both describe a cluster and a plan in the same words. */
const SHARED_WITH_CLI = /^\.\.\/dashboard\/(account|format|health|model|plan)\.ts$/;

/** Code that only computes, so it behaves the same in the server, the simulator and the trace checker. */
const PURE = ['paxos', 'counter', 'cluster', 'bytes', 'limits'];

/** We use only their pure functions. */
const PURE_PACKAGES = ['ipaddr.js', 'node:buffer', 'node:net', 'temporal-polyfill'];

/** Code that the simulator runs. It receives its clock, its random numbers and its I/O as arguments. */
const DETERMINISTIC =
  /^(engine\/|sync\/|store\/store\.ts|node\/core\.ts|membership\/(members|next-configuration)\.ts)/;

/** A quoted word, such as the durability 'process', is not a global. A given time can be converted to a date. */
const IMPURE =
  /(?<!')\b(Date(?!\.UTC|\(\w)|Math\.random|setTimeout|setInterval|setImmediate|queueMicrotask|performance|console|process|crypto|globalThis)\b/;

const ASYNC = /\b(Promise|async|await)\b/;

const root = join(import.meta.dirname, '../src');

interface Source {
  readonly path: string;
  readonly layer: string;
  /** Without comments. */
  readonly code: string;
  readonly imports: readonly string[];
}

/** `folder` and the resulting paths are relative to src. */
const sourcesIn = (folder: string): readonly Source[] =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .map((path) => join(folder, path))
    .filter((path) => path.endsWith('.ts'))
    .map((path) => {
      const code = readFileSync(join(root, path), 'utf8').replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, '');
      const imports = [...code.matchAll(/(?:\bfrom|\bimport\(?)\s*'([^']+)'/g)].flatMap(
        ([, name]) => name ?? [],
      );
      return { path, layer: layerOf(path), code, imports };
    });

const sources = sourcesIn('.');
const layered = [...sources, ...sourcesIn('../dashboard'), ...sourcesIn('../client/src')];

/** `paxos/ballot.ts` is in the layer `paxos`, `../dashboard/main.ts` in `dashboard`, and `main.ts` is a layer by itself. */
function layerOf(path: string): string {
  return path.replace('../', '').split('/')[0]?.replace(/\.ts$/, '') ?? path;
}

/** The path of the module that the file at `path` imports as `name`. */
function resolved(path: string, name: string): string {
  return relative(root, join(root, dirname(path), name));
}

/** The layer of the module that `source` imports as `name`; null for a package or a JSON file. */
function importedLayer({ path }: Source, name: string): string | null {
  const target = resolved(path, name);
  return name.startsWith('.') && target.endsWith('.ts') ? layerOf(target) : null;
}

test('the import scanner finds the source files and their imports', (t) => {
  t.true(sources.length > 40);
  t.true(sources.flatMap(({ imports }) => imports).length > 150);
});

test('imports only point down the list of layers', (t) => {
  t.deepEqual([...new Set(layered.map(({ layer }) => layer))].sort(), LAYERS.toSorted());
  const importsUpward = (source: Source) =>
    source.imports.some(
      (name) => LAYERS.indexOf(importedLayer(source, name) ?? source.layer) < LAYERS.indexOf(source.layer),
    );
  t.deepEqual(
    layered
      .filter(importsUpward)
      .map(({ path }) => path)
      .sort(),
    [],
  );
});

/** The imports that reach into another layer. */
const crossings = layered.flatMap((source) =>
  source.imports.flatMap((name) => {
    const [from, to] = [source.layer, importedLayer(source, name)];
    if (to === null || to === from) return [];
    const isOfTypes = new RegExp(`^import type [^;]*'${name}';`, 'm').test(source.code);
    const target = resolved(source.path, name);
    return [{ from, to, target, isOfTypes, text: `${source.path} imports ${target}` }];
  }),
);

test("only the node uses a protocol's code, and clients use only the types of its responses", (t) => {
  for (const { from, to, isOfTypes, text } of crossings)
    if (PROTOCOLS.includes(to))
      t.true(from === 'node' || (isOfTypes && to === 'http' && ['cli', 'dashboard'].includes(from)), text);
});

test('the dashboard imports only types from src, and the CLI only the files that they share', (t) => {
  for (const { from, to, target, isOfTypes, text } of crossings) {
    if (from === 'dashboard') t.true(isOfTypes, text);
    if (to === 'dashboard') t.regex(target, SHARED_WITH_CLI, text);
  }
});

test('nothing above `execute` sees a vote or a ballot', (t) => {
  // These run below it: they translate the core's replies, format a slot and read the store.
  const below = ['api/reasons.ts', 'api/slot.ts', 'backup/export.ts'];
  const above = LAYERS.slice(0, LAYERS.indexOf('api') + 1).filter(
    (one) => !['node', 'membership'].includes(one),
  );
  for (const { path, layer, code } of layered)
    if (above.includes(layer) && !below.includes(path))
      t.is(/\w*([vV]ote(?!r)|[bB]allot(?!\.ts))\w*/.exec(code)?.[0], undefined, path);
});

test('other layers load gRPC only with a dynamic import', (t) => {
  const staticImport = /^(?:import|export) (?!type )[^;(]*'[^']*grpc\/[^']*';/m;
  const offenders = sources.filter(({ layer, code }) => layer !== 'grpc' && staticImport.test(code));
  t.deepEqual(
    offenders.map(({ path }) => path),
    [],
  );
});

test('src imports nothing from bench, spec or scripts', (t) => {
  const offenders = sources.flatMap(({ path, imports }) =>
    imports
      .filter((name) => /^\.\.\/(bench|spec|scripts)\//.test(join(dirname(path), name)))
      .map((name) => `${path} imports ${name}`),
  );
  t.deepEqual(offenders, []);
});

test('no files import each other in a cycle, not even for types', (t) => {
  const imported = new Map(
    [...layered, ...sourcesIn('../bench')].map(({ path, imports }) => [
      path,
      imports.filter((name) => name.startsWith('.')).map((name) => resolved(path, name)),
    ]),
  );
  const visited = new Set<string>();
  const cycles: string[] = [];
  const visit = (path: string, stack: readonly string[]): void => {
    if (stack.includes(path)) cycles.push([...stack.slice(stack.indexOf(path)), path].join(' → '));
    if (visited.has(path)) return;
    visited.add(path);
    for (const next of imported.get(path) ?? []) visit(next, [...stack, path]);
  };
  for (const path of imported.keys()) visit(path, []);
  t.deepEqual(cycles, []);
});

test('no two exported types have the same name', (t) => {
  const names = sources.flatMap(({ code }) => code.match(/(?<=^export (type|interface|class) )\w+/gm) ?? []);
  t.deepEqual(
    names.filter((name, at) => names.indexOf(name) < at),
    [],
  );
});

test("only the kinds and the protocol bindings compare an operation's type", (t) => {
  const isKind = ({ path }: Source) => path.startsWith('counter/ops/');
  const types = sources
    .filter(isKind)
    .map(({ code }) => /(?:readonly|const \w+ = \{) type: '([\w-]+)'/.exec(code)?.[1]);
  t.true(types.includes('if-unchanged') && !types.includes(undefined));
  const type = `'(${types.join('|')})'`;
  // A comparison, a case, a list of types, or a test for a field that only some kinds have.
  const comparison = new RegExp(`([tT]ype [!=]== |case |(?<!\\w)\\[)${type}|' in operation\\b`, 'g');
  // The content of an entry can have the type 'hold' or 'grant' too.
  const ofContent = /\b(content|hold|decoded)\??\.type [!=]== '(hold|grant)'/g;
  const offenders = sources
    .filter((source) => !isKind(source) && !['http', 'resp'].includes(source.layer))
    .flatMap(({ path, code }) =>
      (code.replace(ofContent, '').match(comparison) ?? []).map((found) => `${path}: ${found}`),
    );
  t.deepEqual(offenders, []);
});

test('pure code imports only pure code', (t) => {
  for (const source of sources.filter(({ layer }) => PURE.includes(layer))) {
    for (const name of source.imports) {
      const other = importedLayer(source, name);
      const isPure = other === null ? PURE_PACKAGES.includes(name) : PURE.includes(other);
      t.true(isPure, `${source.path} imports ${name}`);
    }
  }
});

test('pure code uses no promises, clocks, randomness or logging', (t) => {
  for (const { path, code } of sources.filter(({ layer }) => PURE.includes(layer))) {
    t.is(IMPURE.exec(code)?.[0], undefined, path);
    t.is(ASYNC.exec(code)?.[0], undefined, path);
  }
});

test('code that the simulator runs uses no global clock, randomness or packages', (t) => {
  for (const { path, code, imports } of sources.filter(({ path }) => DETERMINISTIC.test(path))) {
    t.is(IMPURE.exec(code)?.[0], undefined, path);
    t.true(
      imports.every((name) => name.startsWith('.')),
      `${path} imports a package`,
    );
  }
});

test('only the command line exits the process', (t) => {
  const exiting = sources.filter(({ code }) => /\bprocess\.exit\b/.test(code));
  t.deepEqual(
    exiting.map(({ path }) => path),
    ['cli/exit.ts', 'cli/run.ts'],
  );
});

test('no module uses top-level await, because the archives are bundled as CommonJS', (t) => {
  for (const { path, code } of sources) t.notRegex(code, /^(\S.*\b|)await\b/m, path);
});
