import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { POLICIES_START_SEARCH_MS, readPolicies } from '../../../src/app/node/policy-file.ts';
import { LISTED_PER_TURN } from '../../../src/base/limits.ts';
import { EMPTY, type NodeStore } from '../../../src/consensus/store/store.ts';
import type { PolicyHolder } from '../../../src/counter/policy/reload.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

const billed = (prefix: string) =>
  `policies: { api: { prefix: "${prefix}", expire: never, history: 2, limit: 5/month } }`;

/** A data directory with the counter `api:eu:acme`. `last` is its copy of the policy file. */
async function directoryWith(t: ExecutionContext, last: string | null) {
  const directory = await temporaryDirectory(t);
  const [file, copy] = [join(directory, 'policies.yaml'), join(directory, 'last-policies.yaml')];
  if (last !== null) await writeFile(copy, last);
  const { port, service } = await serve(t);
  await ask(port, 'POST', '/counter/api:eu:acme', { body: '1' });
  const { store } = service.cluster.testNode(service.node.id);
  const target: PolicyHolder = { policies: null, isPolicyFileRejected: false };
  const events: string[] = [];
  const clock = new FakeClock();
  async function start(text: string, counters: Pick<NodeStore, 'snapshot'> = store) {
    await writeFile(file, text);
    const apply = await readPolicies(file, directory, (_, message) => void events.push(message), clock);
    const reloader = await apply(target, counters, true);
    if (reloader === null) throw new Error('the node has no policy file');
    t.teardown(() => reloader.close());
    return reloader;
  }
  return { copy, file, store, target, events, start, clock };
}

for (const { prefix, outcome, event, inEffect } of [
  { prefix: 'api:eu:', outcome: 'accepts', event: 'policies read', inEffect: 'api:eu:' },
  { prefix: 'api:us:', outcome: 'rejects', event: 'policies not read', inEffect: 'api:' },
])
  test(`a node with many counters starts with its previous policies, and ${outcome} the file later`, async (t) => {
    const { copy, store, target, events, start, clock } = await directoryWith(t, billed('api:'));
    let hasStarted = false;
    const snapshot = () => {
      const real = store.snapshot();
      function* counters(after?: string | null) {
        if (!hasStarted) clock.advance(POLICIES_START_SEARCH_MS);
        while (!hasStarted) yield ['api:deleted', EMPTY] as const;
        yield* real.counters(after);
      }
      return { ...real, counters };
    };
    const reloader = await start(billed(prefix), { snapshot });
    hasStarted = true;
    t.like(target, { policies: { all: [{ prefix: 'api:' }] }, isPolicyFileRejected: false });

    await reloader.reload();
    t.deepEqual(events.slice(0, 2), ['checking policies', event]);
    t.is(target.policies?.all[0]?.prefix, inEffect);
    t.is(await readFile(copy, 'utf8'), billed(inEffect));
  });

test('a node saves its copy of the policy file once the disk works again', async (t) => {
  const { copy, events, start } = await directoryWith(t, null);
  await mkdir(`${copy}.new`);
  const reloader = await start(billed('api:'));
  await reloader.reload();
  t.deepEqual(events, ['policies not saved', 'policies read']);

  await rm(`${copy}.new`, { recursive: true });
  await reloader.reload();
  t.is(await readFile(copy, 'utf8'), billed('api:'));
});

test('a node warns if its copy of the policy file is damaged, and replaces it', async (t) => {
  for (const damaged of ['', '\0\0\0']) {
    const { copy, events, start } = await directoryWith(t, damaged);
    await start(billed('api:'));
    t.deepEqual(events, ['previous policies not read', 'policies read']);
    t.is(await readFile(copy, 'utf8'), billed('api:'));
  }
});

test('a running node does not bring back a copy that was deleted for its next start', async (t) => {
  const { copy, start } = await directoryWith(t, null);
  const reloader = await start(billed('api:'));
  await rm(copy);
  await reloader.reload();
  t.false(existsSync(copy));
});

test('a start that cannot fall back to the previous policies waits for the whole search', async (t) => {
  for (const isEmbedded of [true, false]) {
    const { copy, file, store, target, clock } = await directoryWith(t, billed('api:'));
    await writeFile(file, billed('api:us:'));
    const apply = await readPolicies(isEmbedded ? file : undefined, dirname(copy), () => {}, clock);
    function* counters() {
      clock.advance(2 * POLICIES_START_SEARCH_MS);
      // Enough for the search to look at its deadline.
      for (let count = 0; count < 2 * LISTED_PER_TURN; count += 1) yield ['api:deleted', EMPTY] as const;
    }
    const snapshot = () => ({ ...store.snapshot(), counters });
    await t.notThrowsAsync(apply(target, { snapshot }, !isEmbedded));
  }
});
