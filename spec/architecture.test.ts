import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import test from 'ava';
import { Core } from '../src/consensus/index.ts';

/**
 * The six layers of src with their parts, and the dashboard and the client. Each entry may import only the ones after it.
 * A part is a folder or a file. The state machine is one part, apart from its policies.
 */
const PARTS = [
  ...['app/main', 'app/cli', 'dashboard', 'app/server', 'app/node'],
  ...['protocols/grpc', 'protocols/http', 'protocols/resp', 'protocols/lua'],
  ...['service/counter-core', 'service/auth', 'service/backup', 'service/statistics', 'service/api'],
  ...['service/settings', 'service/trace'],
  ...['counter/policy', 'counter'],
  ...['consensus/io', 'consensus/index'],
  ...['consensus/core', 'consensus/membership', 'consensus/sync', 'consensus/engine', 'consensus/transport'],
  ...['consensus/store', 'consensus/codec', 'consensus/batching', 'consensus/cluster'],
  ...['consensus/register', 'consensus/paxos'],
  ...['base/security', 'base/overload', 'base/net', 'base/runtime', 'base/observe'],
  ...['base/assert', 'base/json', 'base/memoized', 'base/bytes', 'base/bigints', 'base/immutable'],
  ...['base/clock', 'base/error-codes', 'base/limits'],
  'clients',
];

/** The only files of the core that the layers above it import. */
const FRONT_DOOR = ['consensus/index.ts', 'consensus/io.ts'];

const PROTOCOLS = ['protocols/grpc', 'protocols/http', 'protocols/resp'];

/** The files of the dashboard that the CLI shares, so that both describe a cluster and a plan in the same words. */
const SHARED_WITH_CLI = /^\.\.\/dashboard\/(account|format|health|model|plan)\.ts$/;

/** Code that only computes, so it behaves the same in the server, the simulator and the trace checker. */
const PURE = [
  'counter',
  'consensus/batching',
  'consensus/cluster',
  'consensus/register',
  'consensus/paxos',
  'base/assert',
  'base/memoized',
  'base/bytes',
  'base/bigints',
  'base/immutable',
  'base/limits',
];

/** We use only their pure functions. */
const PURE_PACKAGES = ['ipaddr.js', 'node:buffer', 'node:net'];

/** Code that the simulator runs. It receives its clock, its random numbers and its I/O as arguments. */
const DETERMINISTIC =
  /^(service\/counter-core|service\/api\/(entry-lists|history-reads|horizon|sweeper)|consensus\/(engine\/.*|sync\/.*|store\/store|core|core\/.*|membership\/(members|next-configuration)))\.ts$/;

/** A quoted word, such as the durability 'process', is not a global. A given time can be converted to a date. */
const IMPURE =
  /(?<!')\b(Date(?!\.UTC|\(\w)|Math\.random|setTimeout|setInterval|setImmediate|queueMicrotask|performance|console|process|crypto|globalThis)\b/;

const ASYNC = /\b(Promise|async|await)\b/;

const root = join(import.meta.dirname, '../src');

interface Source {
  readonly path: string;
  readonly part: string;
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
      return { path, part: partOf(path), code, imports };
    });

const sources = sourcesIn('.');
const layered = [...sources, ...sourcesIn('../dashboard'), ...sourcesIn('../clients/js/src')];

/** `consensus/paxos/ballot.ts` is in the part `consensus/paxos`, and `../dashboard/main.ts` in `dashboard`. */
function partOf(path: string): string {
  const inner = `${path.replace('../', '').replace(/\.ts$/, '')}/`;
  return PARTS.find((part) => inner.startsWith(`${part}/`)) ?? path;
}

/** The path of the module that the file at `path` imports as `name`. */
function resolved(path: string, name: string): string {
  return relative(root, join(root, dirname(path), name));
}

/** The part of the module that `source` imports as `name`; null for a package or a JSON file. */
function importedPart({ path }: Source, name: string): string | null {
  const target = resolved(path, name);
  return name.startsWith('.') && target.endsWith('.ts') ? partOf(target) : null;
}

test('the import scanner finds the source files and their imports', (t) => {
  t.true(sources.length > 40);
  t.true(sources.flatMap(({ imports }) => imports).length > 150);
});

test('imports only point down the list of layers and their parts', (t) => {
  t.deepEqual([...new Set(layered.map(({ part }) => part))].sort(), PARTS.toSorted());
  const importsUpward = (source: Source) =>
    source.imports.some(
      (name) => PARTS.indexOf(importedPart(source, name) ?? source.part) < PARTS.indexOf(source.part),
    );
  t.deepEqual(
    layered
      .filter(importsUpward)
      .map(({ path }) => path)
      .sort(),
    [],
  );
});

/** The imports that reach into another part. */
const crossings = layered.flatMap((source) =>
  source.imports.flatMap((name) => {
    const [from, to] = [source.part, importedPart(source, name)];
    if (to === null || to === from) return [];
    const isOfTypes = new RegExp(`^import type [^;]*'${name}';`, 'm').test(source.code);
    const target = resolved(source.path, name);
    return [{ from, to, target, isOfTypes, text: `${source.path} imports ${target}` }];
  }),
);

test('the core does not even name what lies above it', (t) => {
  const above = /\b(lua|redis\b|envoy|gateway|polic(y|ies)|credit|billing|invoice)/i;
  for (const { path } of sourcesIn('consensus'))
    t.is(above.exec(readFileSync(join(root, path), 'utf8'))?.[0], undefined, path);
});

test('the layers above the core use only its front door', (t) => {
  for (const { from, to, target, text } of crossings)
    if (to.startsWith('consensus/') && !from.startsWith('consensus/'))
      t.true(FRONT_DOOR.includes(target), text);
});

/** The lists of names that `source` imports or re-exports. `values` are those that it needs at run time. */
function listsIn({ path, code }: Source) {
  return [...code.matchAll(/^(?:import|export) (type )?\{([^}]*)\} from '([^']+)';/gm)].map(
    ([, type, list = '', name = '']) => {
      const items = list
        .split(',')
        .map((item) => item.trim())
        .filter(Boolean);
      const nameOf = (item: string) => item.replace(/^type | as .*/g, '');
      const values = type ? [] : items.filter((item) => !item.startsWith('type '));
      return {
        target: name.startsWith('.') ? resolved(path, name) : name,
        names: items.map(nameOf),
        values: values.map(nameOf),
      };
    },
  );
}

/** The file behind each name that the front door exports. */
const behindDoor = new Map(
  sources
    .filter(({ path }) => FRONT_DOOR.includes(path))
    .flatMap(listsIn)
    .flatMap(({ target, names }) => names.map((name) => [name, target] as const)),
);

const takenFromDoor = (source: Source) =>
  listsIn(source).flatMap(({ target, names }) => (FRONT_DOOR.includes(target) ? names : []));

test('the front door exports only what the layers above use', (t) => {
  const used = new Set(sources.flatMap(takenFromDoor));
  t.true(behindDoor.has('Core'));
  t.deepEqual(
    [...behindDoor.keys()].filter((name) => !used.has(name)),
    [],
  );
});

test('index.ts loads no addon and no large package', (t) => {
  const loaded = new Set(['consensus/index.ts']);
  for (const file of loaded)
    for (const source of sources.filter(({ path }) => path === file)) {
      for (const { target, values } of listsIn(source)) if (values.length > 0) loaded.add(target);
      for (const [, name = ''] of source.code.matchAll(/^import (?!type |\{)[^;]*'([^']+)';/gm))
        loaded.add(name);
    }
  t.deepEqual(
    [...loaded].filter((name) => !/^node:|\.ts$/.test(name)),
    ['ipaddr.js'],
  );
});

test('the core has few methods, and nothing extends it', (t) => {
  const methods = Object.getOwnPropertyNames(Core.prototype).filter((name) => name !== 'constructor');
  // etcd's RawNode has that many. What doesn't fit belongs in one of the groups, such as `status`.
  t.true(methods.length <= 18, methods.join());
  for (const { path, code } of sources) t.notRegex(code, /\bclass \w+(<.*>)? extends Core\b/, path);
});

test("only the node uses a protocol's code, and clients use only the types of its responses", (t) => {
  for (const { from, to, isOfTypes, text } of crossings)
    if (PROTOCOLS.includes(to))
      t.true(
        from === 'app/node' ||
          (isOfTypes && to === 'protocols/http' && ['app/cli', 'dashboard'].includes(from)),
        text,
      );
});

test('the dashboard imports only types from src, and the CLI only the files that they share', (t) => {
  for (const { from, to, target, isOfTypes, text } of crossings) {
    if (from === 'dashboard') t.true(isOfTypes, text);
    if (to === 'dashboard') t.regex(target, SHARED_WITH_CLI, text);
  }
});

test('nothing above `execute` sees a vote or a ballot', (t) => {
  // These run below it: they translate the core's replies, format a slot and read the store.
  const below = [
    'api/entry-lists.ts',
    'api/history-reads.ts',
    'api/horizon.ts',
    'api/reasons.ts',
    'api/slot.ts',
    'api/sweeper.ts',
    'backup/export.ts',
  ].map((path) => `service/${path}`);
  const above = PARTS.slice(0, PARTS.indexOf('service/api') + 1).filter(
    (one) => !['app/node', 'service/counter-core'].includes(one),
  );
  for (const { path, part, code } of layered)
    if (above.includes(part) && !below.includes(path))
      t.is(/\w*([vV]ote(?!r)|[bB]allot(?!\.ts))\w*/.exec(code)?.[0], undefined, path);
});

test('other parts load gRPC only with a dynamic import', (t) => {
  const staticImport = /^(?:import|export) (?!type )[^;(]*'[^']*grpc\/[^']*';/m;
  const offenders = sources.filter(({ part, code }) => part !== 'protocols/grpc' && staticImport.test(code));
  t.deepEqual(
    offenders.map(({ path }) => path),
    [],
  );
});

test('the tests and the benchmarks share code only through testbed, which src does not use', (t) => {
  const forbidden = {
    src: ['bench', 'scripts', 'spec', 'testbed'],
    testbed: ['bench', 'spec'],
    bench: ['spec'],
    spec: ['bench'],
  };
  const offenders = Object.entries(forbidden).flatMap(([folder, others]) =>
    sourcesIn(`../${folder}`)
      // These are the tests of the benchmarks' own code.
      .filter(({ path }) => !path.startsWith('../spec/bench/'))
      .flatMap(({ path, imports }) =>
        imports
          .filter((name) => others.some((other) => resolved(path, name).startsWith(`../${other}/`)))
          .map((name) => `${path} imports ${name}`),
      ),
  );
  t.deepEqual(offenders, []);
});

test('no files import each other in a cycle, not even for types', (t) => {
  const imported = new Map(
    [...layered, ...sourcesIn('../bench'), ...sourcesIn('../testbed')].map(({ path, imports }) => [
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
    .filter((source) => !isKind(source) && !['protocols/http', 'protocols/resp'].includes(source.part))
    .flatMap(({ path, code }) =>
      (code.replace(ofContent, '').match(comparison) ?? []).map((found) => `${path}: ${found}`),
    );
  t.deepEqual(offenders, []);
});

test('pure code imports only pure code', (t) => {
  for (const source of sources.filter(({ part }) => PURE.includes(part))) {
    for (const name of takenFromDoor(source))
      t.true(PURE.includes(partOf(behindDoor.get(name) ?? '')), `${source.path} imports ${name}`);
    for (const name of source.imports.filter((one) => resolved(source.path, one) !== FRONT_DOOR[0])) {
      const other = importedPart(source, name);
      const isPure = other === null ? PURE_PACKAGES.includes(name) : PURE.includes(other);
      t.true(isPure, `${source.path} imports ${name}`);
    }
  }
});

test('pure code uses no promises, clocks, randomness or logging', (t) => {
  for (const { path, code } of sources.filter(({ part }) => PURE.includes(part))) {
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
    ['app/cli/exit.ts', 'app/cli/run.ts'],
  );
});

test('no module uses top-level await, because the archives are bundled as CommonJS', (t) => {
  for (const { path, code } of sources) t.notRegex(code, /^(\S.*\b|)await\b/m, path);
});
