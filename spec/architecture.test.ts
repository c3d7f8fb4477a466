import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import test from 'ava';

/**
 * Who may import whom: each only what is named here, which is always further down. `{main, commands} → node → service →
 * {http, store, transport, observe} → api → runtime → {counter, cluster} → paxos`.
 */
const MAY_IMPORT: Readonly<Record<string, readonly string[]>> = {
  main: ['commands', 'settings', 'limits'],
  commands: [
    'node',
    'api',
    'settings',
    'store',
    'transport',
    'observe',
    'cluster',
    'counter',
    'paxos',
    'net',
    'limits',
  ],
  node: [
    'service',
    'api',
    'settings',
    'http',
    'resp',
    'net',
    'store',
    'transport',
    'observe',
    'cluster',
    'user-limits',
    'limits',
  ],
  service: ['api', 'settings', 'transport', 'observe', 'runtime', 'cluster', 'counter', 'paxos', 'limits'],
  settings: ['observe', 'cluster', 'paxos', 'limits'],
  http: ['api', 'observe', 'net', 'cluster', 'counter', 'paxos', 'user-limits', 'limits'],
  resp: ['api', 'net', 'cluster', 'counter', 'limits'],
  store: ['runtime', 'codec', 'cluster', 'counter', 'paxos', 'user-limits', 'limits'],
  transport: ['runtime', 'codec', 'net', 'cluster', 'counter', 'paxos', 'limits'],
  api: ['observe', 'runtime', 'cluster', 'counter', 'paxos', 'limits'],
  observe: [],
  runtime: ['cluster', 'counter', 'paxos', 'limits'],
  codec: ['cluster', 'counter', 'paxos', 'limits'],
  cluster: ['counter', 'paxos', 'limits'],
  counter: ['paxos', 'limits'],
  paxos: ['limits'],
  net: ['limits'],
  'user-limits': [],
  limits: [],
};

/** Rooms whose code only computes: the same in the service, in the simulation and in the checker of traces. */
const PURE = ['paxos', 'counter', 'cluster', 'limits'];

/** What is used of them only computes. */
const PURE_PACKAGES = ['ipaddr.js', 'node:net'];

const IMPURE =
  /\b(Date|Math\.random|setTimeout|setInterval|setImmediate|queueMicrotask|performance|console|process|crypto|globalThis)\b/;

const WAITING = /\b(Promise|async|await)\b/;

const root = join(import.meta.dirname, '../src');

interface Source {
  readonly path: string;
  readonly room: string;
  /** Without comments. */
  readonly code: string;
  readonly imports: readonly string[];
}

const sources: readonly Source[] = readdirSync(root, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => {
    const text = readFileSync(join(root, path), 'utf8');
    const code = text.replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, '');
    const imports = [...code.matchAll(/(?:\bfrom|\bimport\(?)\s*'([^']+)'/g)].flatMap(
      ([, name]) => name ?? [],
    );
    return { path, room: roomOf(path), code, imports };
  });

/** `paxos/ballot.ts` is in the room paxos, `main.ts` is one by itself. */
function roomOf(path: string): string {
  return path.split('/')[0]?.replace(/\.ts$/, '') ?? path;
}

/** The room that `source` imports as `name`; null if that is a package, or nothing of src. */
function importedRoom({ path }: Source, name: string): string | null {
  const target = relative(root, join(root, dirname(path), name));
  return name.startsWith('.') && !target.startsWith('..') ? roomOf(target) : null;
}

test('there are sources, and their imports were found', (t) => {
  t.true(sources.length > 40);
  t.true(sources.flatMap(({ imports }) => imports).length > 150);
});

test('every room has its place, and imports run one way: only down the list', (t) => {
  const rooms = Object.keys(MAY_IMPORT);
  t.deepEqual([...new Set(sources.map(({ room }) => room))].sort(), [...rooms].sort());
  rooms.forEach((room, place) => {
    for (const other of MAY_IMPORT[room] ?? [])
      t.true(rooms.indexOf(other) > place, `${room} imports ${other}`);
  });
});

test('each room imports only what it may', (t) => {
  for (const source of sources) {
    const { room, path, imports } = source;
    for (const name of imports) {
      const other = importedRoom(source, name);
      if (other === null || other === room) continue;
      t.true(MAY_IMPORT[room]?.includes(other), `${path} imports ${name}`);
    }
  }
});

test('nothing pure imports anything impure, and paxos knows no counter', (t) => {
  for (const source of sources.filter(({ room }) => PURE.includes(room))) {
    for (const name of source.imports) {
      const other = importedRoom(source, name);
      const isPure = other === null ? PURE_PACKAGES.includes(name) : PURE.includes(other);
      t.true(isPure, `${source.path} imports ${name}`);
      t.false(source.room === 'paxos' && other === 'counter', source.path);
    }
  }
});

test('nothing pure waits, reads a clock, rolls a die or logs', (t) => {
  for (const { path, room, code } of sources) {
    if (!PURE.includes(room)) continue;
    t.is(IMPURE.exec(code)?.[0], undefined, path);
    t.is(WAITING.exec(code)?.[0], undefined, path);
  }
});

test('what drives the roles gets its clock and its die as ports', (t) => {
  for (const { path, room, code, imports } of sources) {
    if (room !== 'runtime') continue;
    t.is(IMPURE.exec(code)?.[0], undefined, path);
    t.true(
      imports.every((name) => name.startsWith('.')),
      `${path} imports a package`,
    );
  }
});

test('the process is ended in commands/run.ts only', (t) => {
  const ending = sources.filter(({ code }) => /\bprocess\.exit\b/.test(code));
  t.deepEqual(
    ending.map(({ path }) => path),
    ['commands/run.ts'],
  );
});

test('no module waits while it is loaded: the archive has CommonJS, which cannot', (t) => {
  for (const { path, code } of sources) t.notRegex(code, /^(\S.*\b|)await\b/m, path);
});
