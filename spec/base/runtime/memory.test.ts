import { readFileSync } from 'node:fs';
import test from 'ava';
import { MAX_IMPORT_BODY, MIN_MEMORY_BYTES } from '../../../src/base/limits.ts';
import {
  anonymousMemory,
  budgetsFor,
  connectionsFor,
  memoryLimit,
  warnOfMemory,
} from '../../../src/base/runtime/memory.ts';
import { unlessGiven } from '../../../src/base/runtime/node-command.ts';
import { YoungGeneration } from '../../../src/base/runtime/young-generation.ts';
import { JOURNAL_BYTES } from '../../../src/consensus/store/journal/journal.ts';
import { MAX_OPERATIONS_IN_FLIGHT } from '../../../src/protocols/resp/executor.ts';
import { SCRIPT_CACHE_BYTES } from '../../../src/protocols/resp/scripts/fair-lru.ts';
import { SCRIPT_THREAD_BYTES } from '../../../src/protocols/resp/scripts/threads.ts';

const MIB = 1_048_576;

test("without a container's limit, the machine's memory is the limit", (t) => {
  // Unknown, cgroup v2 and cgroup v1.
  for (const none of [0, 2 ** 64, 2 ** 63 - 4_096]) t.is(memoryLimit(none, 4e9), 4e9);
  t.is(memoryLimit(256e6, 4e9), 256e6);
});

test('the smallest budgets still admit the largest requests', (t) => {
  const smallest = budgetsFor(MIN_MEMORY_BYTES);
  t.deepEqual({ ...budgetsFor(1), limit: MIN_MEMORY_BYTES }, smallest);
  t.true(smallest.httpBytes > 2 * MAX_IMPORT_BODY);
  // One token may hold half of them.
  t.true(smallest.requests / 2 >= MAX_OPERATIONS_IN_FLIGHT);
});

test('from 512 MiB on, Lua takes nothing from Redis clients', (t) => {
  t.true(budgetsFor(512 * MIB).luaBytes >= 2 * SCRIPT_THREAD_BYTES + 2 * SCRIPT_CACHE_BYTES);
});

/** The numbers in one column of the sizing page's table whose first heading is `heading`. */
function listedIn(heading: string, column: number): number[] {
  const text = readFileSync(new URL('../../../docs/operate/size.md', import.meta.url), 'utf8');
  const table = (text.split('## Memory\n')[1] ?? '')
    .split('\n\n')
    .find((one) => one.startsWith(`| ${heading}`));
  const rows = table?.split('\n').slice(2) ?? [];
  return rows.map((row) => Number(row.split('|')[column + 2]?.replace(/\D/g, '')));
}

test('the sizing page lists the budgets', (t) => {
  for (const [column, limit] of [256, 512, 1_024].entries()) {
    const budgets = budgetsFor(limit * MIB);
    const [journal, http, script, redis, grpc] = [
      Math.min(JOURNAL_BYTES, budgets.journalBytes),
      budgets.httpBytes,
      budgets.scriptHeapBytes,
      budgets.redisBytes,
      budgets.grpcBytes,
    ].map((bytes) => Math.floor(bytes / MIB));
    const young = youngAfter(60, 0.25, limit * MIB);
    t.deepEqual(listedIn('Limit', column), [journal, young, budgets.requests, http, redis]);
    t.deepEqual([script, grpc], [http, redis]);
  }
});

const PORTS = [false, true].flatMap((hasTls) => [false, true].map((hasGrpc) => ({ hasGrpc, hasTls })));

test('the sizing page lists the connection limits', (t) => {
  for (const [column, limit] of [256, 512, 1_024, 2_048].entries())
    t.deepEqual(
      listedIn('Client connections', column),
      PORTS.map((ports) => connectionsFor(ports, budgetsFor(limit * MIB))),
    );
});

test('idle connections of any kind take at most half of the memory', (t) => {
  // By how much each idle connection raised a real node's anonymous memory, in the order of PORTS.
  const measured = [14_500, 25_500, 54_000, 77_000];
  for (const limit of [MIN_MEMORY_BYTES, 1_024 * MIB, 4_096 * MIB])
    for (const [at, ports] of PORTS.entries())
      t.true(connectionsFor(ports, budgetsFor(limit)) * (measured[at] as number) <= limit / 2);
});

test('a node warns only below the minimum', (t) => {
  const reasons: unknown[] = [];
  for (const limit of [200e6, 256e6]) warnOfMemory((_, __, fields) => reasons.push(fields?.reason), limit);
  t.deepEqual(reasons, ['the limit is 200 MB, but a node needs 256 MB']);
});

test("anonymous memory excludes Node.js's own mapped code", (t) => {
  const bytes = anonymousMemory() ?? 0;
  t.true(bytes > MIB && bytes < process.memoryUsage.rss() - MIB);
});

test("the operator's flags win in any spelling", (t) => {
  const flags = ['--max-semi-space-size=8', '--no-allocation-site-pretenuring', '--heap-growing-percent=50'];
  const given = ['--max_semi_space_size=64', '--allocation-site-pretenuring'];
  t.deepEqual(unlessGiven(flags, given), ['--heap-growing-percent=50']);
});

/** The size in MiB after `seconds` in which collections take `share` of the time, if V8 doubles it whenever it may. */
function youngAfter(seconds: number, share: number, limit = 4e9): number {
  const young = new YoungGeneration(budgetsFor(limit).youngBytes, 0);
  let size = 2 * MIB;
  for (let now = 50; now <= 1_000 * seconds; now += 50) if (young.collected(now, 50 * share, size)) size *= 2;
  return size / MIB;
}

test('the young generation grows with the time spent collecting it, within seconds of a backlog', (t) => {
  t.deepEqual([youngAfter(60, 0.01), youngAfter(60, 0.05)], [2, 16]);
  t.deepEqual([youngAfter(60, 0.07), youngAfter(3, 0.25)], [32, 64]);
  const limits = [MIN_MEMORY_BYTES, 256 * MIB, 512 * MIB, 1_024 * MIB];
  t.deepEqual(
    limits.map((limit) => youngAfter(60, 0.25, limit)),
    [16, 16, 32, 64],
  );
});
