import { setTimeout as pause } from 'node:timers/promises';
import { Quorate, QuorateError } from '../../../clients/js/src/quorate.ts';
import { FeedConsumer } from '../../../testbed/cluster/feed-consumer.ts';
import { SeededRandom } from '../../../testbed/random.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { Instance } from '../instance.ts';
import { type Stage, within } from '../stage.ts';
import type { Scenario } from './scenario.ts';

const PREFIX = 'followed:';
/** These only grow, so an older state has a lower value. The others are set, deleted and given TTLs. */
const RISING = `${PREFIX}rising:`;
const [NAMES, WRITERS, WRITE_PAUSE_MS] = [60, 4, 10];
const SHORT_TTL_MS = 500;

async function write(quorate: Quorate, random: SeededRandom, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const number = random.below(NAMES);
    const name = `${PREFIX}${number}`;
    const request = random.pick<() => Promise<unknown>>([
      () => quorate.add(`${RISING}${number % 5}`, 1),
      () => quorate.add(name, 1),
      () => quorate.set(name, number, random.pick([{}, { ttl: SHORT_TTL_MS }, { ttl: '1h' }])),
      () => quorate.delete(name),
    ]);
    // Whatever the outcome is, the copy must agree with the export.
    await request().catch((error: unknown) => {
      if (!(error instanceof QuorateError)) throw error;
    });
    await pause(WRITE_PAUSE_MS);
  }
}

async function compare(node: Instance, consumer: FeedConsumer): Promise<void> {
  let differences = ['no export'];
  const isEqual = async () => {
    const { status, body } = await node.request('/export');
    if (status === 200) differences = consumer.differences(body);
    return differences.length === 0;
  };
  await within("the consumer's copy equals an export", isEqual).catch((error: Error) => {
    throw new InvariantViolation(`${error.message}: ${differences.join(', ')}`);
  });
}

async function injectFaults(stage: Stage): Promise<void> {
  for (const fault of ['partition', 'kill', 'partition', 'kill', 'kill all'] as const) {
    stage.phase(`before ${fault} ${stage.phases.length}`);
    await stage.wait(2);
    const victim = stage.random.chance(0.6) ? await stage.leader() : stage.random.pick(stage.nodes);
    const killed = fault === 'kill all' ? stage.nodes : fault === 'kill' ? [victim] : [];
    stage.phase(`${fault} ${stage.phases.length}`);
    if (fault === 'partition') await stage.partition([victim]);
    await Promise.all(killed.map((node) => node.stop('SIGKILL')));
    await stage.wait(3);
    await Promise.all(killed.map((node) => node.start()));
    await stage.heal();
  }
  await stage.wait(2);
}

export const feed: Scenario = {
  name: 'feed',
  goal: 'Counters are changed, deleted and given TTLs while instances are killed and partitioned. A consumer of the change feed crashes and switches nodes. It never goes back to an older value, and its copy ends equal to an export.',
  nodes: 3,
  async run(stage) {
    const urls = stage.nodes.map(({ url }) => url);
    const seeded = () => new SeededRandom(stage.random.below(2 ** 31));
    const [writing, following] = [new AbortController(), new AbortController()];
    const [quorate, consumer] = [new Quorate({ nodes: urls }), new FeedConsumer(PREFIX, RISING)];
    const writers = Array.from({ length: WRITERS }, () => write(quorate, seeded(), writing.signal));
    const play = async () => {
      try {
        await injectFaults(stage).finally(() => writing.abort());
        await Promise.all(writers);
        await compare(stage.node(1), consumer);
      } finally {
        following.abort();
      }
    };
    // A violation must not end the scenario while a fault is still to come.
    for (const result of await Promise.allSettled([
      consumer.run(urls, seeded(), following.signal),
      play(),
      ...writers,
    ]))
      if (result.status === 'rejected') throw result.reason;
    if (consumer.counts.deletions === 0) throw new InvariantViolation('the consumer got no deletion');
    for (const [what, count] of Object.entries(consumer.counts))
      stage.expectCount(`the consumer's ${what}`, count, what);
  },
};
