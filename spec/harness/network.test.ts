import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import test from 'ava';
import { type Cut, missing, Network } from './network.ts';

/**
 * The code for either end of a connection. It prints `open`, writes when stdin says so, and prints the outcome. It
 * exits with its parent.
 */
const END = `
  process.stdin.on('end', () => process.exit());
  const talk = (socket) => {
    console.log('open');
    process.stdin.once('data', () => socket.write('still there?'));
    socket.once('data', () => console.log('received')).once('error', ({ code }) => console.log(code));
  };
`;
const PORT = 7777;
const LISTENER = `${END} net.createServer(talk).listen(${PORT}, () => console.log('listens'));`;
const caller = (host: string) => `${END} const socket = net.connect(${PORT}, '${host}', () => talk(socket));`;

const reason = missing();

if (reason !== null) {
  test.skip(`network partitions: skipped, ${reason}`, () => {});
} else {
  for (const [cut, said] of Object.entries({ none: 'received', reject: 'ECONNRESET' })) {
    test.serial(`simultaneous writes in both directions, partition: ${cut}`, async (t) => {
      const network = new Network(2);
      const ends: ChildProcess[] = [];
      t.teardown(async () => {
        for (const end of ends) end.kill('SIGKILL');
        await network.remove();
      });
      await network.create();
      const run = (n: number, code: string) => {
        const end = spawn('nsenter', [`--net=${network.namespace(n)}`, process.execPath, '-e', code]);
        ends.push(end);
        return end;
      };
      const listener = run(1, LISTENER);
      t.is(await line(listener), 'listens');
      const other = run(2, caller(network.address(1)));
      t.deepEqual(await Promise.all([line(listener), line(other)]), ['open', 'open']);
      if (cut !== 'none') {
        await network.cut([1], [2], cut as Cut);
        await network.cut([2], [1], cut as Cut);
      }
      for (const end of ends) end.stdin?.write('now\n');
      t.deepEqual(await Promise.all([line(listener), line(other)]), [said, said]);
    });
  }
}

/** The next chunk of the process's output. */
async function line({ stdout }: ChildProcess): Promise<string> {
  if (stdout === null) throw new TypeError('stdout is not piped');
  const [chunk] = (await once(stdout, 'data')) as [Buffer];
  return chunk.toString().trim();
}
