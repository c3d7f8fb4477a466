/** The time and the memory that `quorate restore` takes for the longest chain that a node writes. */
import { randomBytes, randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { SYSTEM_CLOCK } from '../../src/base/clock.ts';
import { compareNames } from '../../src/consensus/register/name-order.ts';
import { pathOf } from '../../src/service/backup/archive/archive.ts';
import { openArchive } from '../../src/service/backup/archive/open.ts';
import { writeBackup } from '../../src/service/backup/file.ts';
import { type BackupRecord, CounterRecord, EntryRecord } from '../../src/service/backup/records.ts';
import { commandOf, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { peakRssOf } from '../../testbed/process-stats.ts';
import { withResource } from '../../testbed/resources.ts';
import { START_SECONDS, Violated, withQuorate } from '../benches/bench.ts';
import { THIS_CODE } from '../load/code.ts';
import { KeySpace } from '../load/key-space.ts';
import { localSum } from '../load/quorate.ts';
import { withPolicies } from '../load/requests.ts';
import { run } from '../peers/servers.ts';
import { POLICY } from '../tail/policy.ts';
import { BUCKET, CUSTOMERS, MB, MINUTE, type Part, withBucket, withDirectory, writes } from './part.ts';

const FILES = 360;
const SAMPLE_MS = 50;

/** The records that one keyed write leaves behind. */
interface Samples {
  readonly counter: CounterRecord;
  readonly key: EntryRecord;
}

export const restore: Part = {
  duration: ({ limit }) => 3 * START_SECONDS + limit / 4_000,
  async run({ nodes, seed, limit }, report) {
    const customers = new KeySpace(Math.min(CUSTOMERS, Math.ceil(limit / FILES)));
    const measure = async (location: string, source: string, flags: readonly string[]) => {
      const name = `restoring ${limit.toLocaleString('en')} keys from ${FILES} files in ${source}`;
      report.progress.show(`${name}: writing the files`);
      await writeChain(location, customers, limit, await takeSamples(customers, seed, flags));
      report.progress.show(name);
      const stop = (cluster: ProcessCluster) => cluster.dispose();
      await withResource(ProcessCluster.spawn(nodes, flags), stop, async (cluster) => {
        const { seconds, memory, entries } = await timeRestore(location, cluster);
        if (entries !== limit) throw new Violated(`${entries} of ${limit} keys were restored`);
        report.figure(`${name}: time`, seconds, 's');
        report.atMost(300, `${name}: peak memory of the command, MB`, memory / MB);
        for (const node of cluster.nodes) await customers.verify({ sum: (prefix) => localSum(node, prefix) });
        report.sums(name, customers);
      });
    };
    await withPolicies([{ ...POLICY, prefix: customers.prefix }], (flags) =>
      withBucket((bucket) =>
        bucket === null
          ? withDirectory((directory) => measure(directory, 'a directory', flags))
          : measure(`s3://${BUCKET}/restore`, 'a bucket', flags),
      ),
    );
  },
};

/** Copying real records keeps the files realistic when the format changes. */
function takeSamples(customers: KeySpace, seed: number, extraFlags: readonly string[]): Promise<Samples> {
  return withQuorate({ nodes: 1, extraFlags }, async (running) => {
    const load = await writes(running, customers, seed, true);
    await load.workers[0]?.();
    await load.close();
    const { body } = await running.node(0).request('GET', '/export');
    const [, counter = '', key = ''] = body.split('\n');
    return { counter: CounterRecord.parse(JSON.parse(counter)), key: EntryRecord.parse(JSON.parse(key)) };
  });
}

/** Each file has every customer, and an equal share of the keys. A merge then reads all files at the same pace, which is its worst case. */
async function writeChain(
  location: string,
  customers: KeySpace,
  keys: number,
  samples: Samples,
): Promise<void> {
  const archive = await openArchive(location);
  const chain = { store: randomUUID(), start: Date.now() - FILES * MINUTE * 1_000 };
  const backup = { cluster: [chain.store], position: null, horizon: 0, size: customers.size + keys };
  let previous: string | undefined;
  for (let at = 0; at < FILES; at += 1) {
    const count = Math.floor((keys * (at + 1)) / FILES) - Math.floor((keys * at) / FILES);
    const records = recordsOf(customers, at + 1, count, samples);
    const provenance = {
      consistency: 'linearizable',
      source: 'bench',
      previous,
      clock: SYSTEM_CLOCK,
    } as const;
    const file = writeBackup(provenance, { ...backup, records }, async () => {});
    let [text, next] = ['', await file.next()];
    for (; next.done !== true; next = await file.next()) text += next.value;
    previous = next.value.sha256;
    await archive.put(pathOf(chain, chain.start + at * MINUTE * 1_000), Readable.from(gzipSync(text)));
  }
  archive.close();
  // Only the last file's values add up to this. The sample's own increment is already included.
  customers.acknowledge(customers.size * FILES - 1);
}

function* recordsOf(
  customers: KeySpace,
  value: number,
  keys: number,
  { counter, key }: Samples,
): Generator<BackupRecord, number> {
  for (let at = 0; at < customers.size; at += 1)
    yield { ...counter, name: customers.name(at), value: `${value}` };
  const response = key.response as NonNullable<EntryRecord['response']>;
  const randomLike = ({ length }: string) => randomBytes(length).toString('base64url').slice(0, length);
  const entries = Array.from({ length: keys }, (_, at) => ({
    ...key,
    name: customers.name(at % customers.size),
    id: key.id.charAt(0) + randomLike(key.id.slice(1)),
    response: { ...response, digest: randomLike(response.digest) },
  }));
  yield* entries.sort((a, b) => compareNames(a.name + a.id, b.name + b.id));
  return 0;
}

/** `memory` is the command's peak resident size in bytes, and `entries` the number of keys that it has created. */
async function timeRestore(location: string, { nodes }: ProcessCluster) {
  const members = nodes.map(({ node }) => node).join();
  const [file = '', ...args] = [...commandOf(THIS_CODE.program), 'restore', location, '--members', members];
  const since = performance.now();
  const command = run(file, args);
  let memory = Number.NaN;
  const sample = () => {
    try {
      memory = peakRssOf(command.child.pid ?? 0);
    } catch {
      // It has just exited.
    }
  };
  const timer = setInterval(sample, SAMPLE_MS);
  const stop = () => {
    clearInterval(timer);
    command.child.kill('SIGKILL');
  };
  const { stderr } = await withResource(Promise.resolve(), stop, () => command);
  const entries = Number(/keys and holds: (\d+) created/.exec(stderr)?.[1]);
  return { seconds: (performance.now() - since) / 1_000, memory, entries };
}
