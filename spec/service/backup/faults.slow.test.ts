/** Whenever a node reports a healthy backup as of T, a restore has every write that got a 200 before T. */
import type { Readable } from 'node:stream';
import test from 'ava';
import { SeededRandom } from '../../../testbed/random.ts';
import { seeds } from '../../extent.ts';
import { MemoryArchive } from './archives.ts';
import { BackedUpCluster, NODES, restoredFrom } from './backed-up.ts';

const ROUNDS = 80;

/** Its faults last for a number of requests. */
class FaultyArchive extends MemoryArchive {
  errors = 0;
  /** What the next put does with its file. */
  nextPut: 'stores' | 'fails' | 'stores and fails' | 'drops' = 'stores';
  /** Runs once, before the next put stores its file. */
  duringPut = () => {};
  /** While it is unmounted, `files` is the empty mount point, and this has the volume. */
  #volume: [string, Buffer][] | null = null;

  toggleMount(): void {
    const volume = this.#volume;
    this.#volume = volume === null ? [...this.files] : null;
    this.files.clear();
    for (const [path, bytes] of volume ?? []) this.files.set(path, bytes);
  }

  /** What a restore would see right now. */
  copy(): MemoryArchive {
    const copy = new MemoryArchive();
    for (const [path, bytes] of this.files) copy.files.set(path, bytes);
    return copy;
  }

  override async prepare() {
    this.#mayFail();
  }

  override async list(folder: string) {
    this.#mayFail();
    return super.list(folder);
  }

  override async read(path: string, start: number, length: number) {
    this.#mayFail();
    return super.read(path, start, length);
  }

  override async put(path: string, content: Readable) {
    this.#mayFail();
    const [outcome, during] = [this.nextPut, this.duringPut];
    [this.nextPut, this.duringPut] = ['stores', () => {}];
    during();
    if (outcome === 'fails') throw new Error('the disk is full');
    await super.put(path, content);
    if (outcome === 'drops') this.files.delete(path);
    if (outcome === 'stores and fails') throw new Error('the connection was reset');
  }

  /** The last of `errors` requests fails, so that any step of an attempt can. */
  #mayFail(): void {
    if (this.errors > 0 && --this.errors === 0) throw new Error('the location has failed');
  }
}

function damage(random: SeededRandom, archive: FaultyArchive): void {
  const { files } = archive;
  // Most files belong to chains that have ended, which matter less.
  const paths = [...files.keys()].sort((a, b) => a.slice(-30).localeCompare(b.slice(-30))).slice(-8);
  if (paths.length === 0) return;
  const path = random.pick(paths);
  const bytes = files.get(path) as Buffer;
  const deleteUnder = (depth: number) => {
    const prefix = path.split('/').slice(0, depth).join('/');
    for (const one of [...files.keys()]) if (one.startsWith(prefix)) files.delete(one);
  };
  random.pick<() => unknown>([
    () => files.set(path, bytes.subarray(0, random.pick([0, bytes.length >> 1]))),
    () => files.set(path, Buffer.from(bytes.map((byte, at) => (at === bytes.length >> 1 ? ~byte : byte)))),
    () => files.set(path, files.get(random.pick(paths)) as Buffer),
    () => files.delete(path),
    () => deleteUnder(random.below(3)),
    () => archive.toggleMount(),
  ])();
}

for (const seed of seeds(4, 200)) {
  test(`a backup that is reported as healthy has every earlier write, whatever happens to the location (seed ${seed})`, async (t) => {
    const [random, archive] = [new SeededRandom(seed), new FaultyArchive()];
    // A short chain is followed by the next one in the background, whose puts come at times that the test doesn't control.
    const hasShortChains = seed % 2 === 0;
    const nodes = await BackedUpCluster.start(t, {
      archive,
      changedRowsBytes: 256,
      ...(hasShortChains && { filesPerChain: 3 }),
    });
    const acknowledged: { readonly counter: string; readonly time: number }[] = [];
    const write = () => {
      for (let count = random.below(6); count >= 0; count -= 1) {
        const counter = `${random.below(2) === 0 ? random.below(5) : acknowledged.length}`;
        if (nodes.increment(counter, random.pick(NODES))) acknowledged.push({ counter, time: nodes.time });
        nodes.pass(1);
      }
    };
    // The node is paused right after its snapshot, while the others acknowledge writes.
    nodes.intercept = (call) => {
      if (call.request.type !== 'export') return call.proceed();
      call.proceed((result) => setImmediate(() => [write(), call.respond(result)]));
    };
    const seen = { healthy: 0, failed: 0 };
    for (let round = 0; round < ROUNDS; round += 1) {
      const id = random.pick(NODES);
      const event = random.below(16);
      if (event < 3) damage(random, archive);
      else if (event === 3 && !hasShortChains) archive.duringPut = () => damage(random, archive);
      else if (event < 5) archive.errors = 1 + random.below(5);
      else if (event < 7)
        archive.nextPut = random.pick(['fails', 'fails', 'stores and fails', 'drops'] as const);
      else if (event === 7) nodes.cluster.isolate(random.pick(NODES));
      else if (event === 8) nodes.cluster.connectAll();
      write();
      if (event === 9) await (await nodes.restart(id)).backup.checkLocation();
      else await nodes.node(id).storeFile();
      const { time, error } = nodes.node(id).backup.health;
      seen[error === null ? 'healthy' : 'failed'] += 1;
      if (error !== null || time === null) continue;
      const lacking = (await restoredFrom(archive.copy())) ?? new Map<string, number>();
      for (const { counter } of acknowledged.filter((one) => one.time < time))
        lacking.set(counter, (lacking.get(counter) ?? 0) - 1);
      t.deepEqual(
        [...lacking].filter(([, surplus]) => surplus < 0),
        [],
        `round ${round}, node ${id}`,
      );
    }
    t.true(seen.healthy >= ROUNDS / 4 && seen.failed > 0, JSON.stringify(seen));
    t.true(nodes.log.some((line) => line.startsWith('warn backups lost')));
  });
}
