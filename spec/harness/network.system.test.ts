import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import test from 'ava';
import { type Cut, missing, missingForDelays, Network } from '../../testbed/network/network.ts';
import { needing, unless } from '../needs.ts';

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
  needing(unless(reason), test)('network partitions', () => {});
} else {
  for (const [cut, said] of Object.entries({ none: 'received', reject: 'ECONNRESET' })) {
    test(`simultaneous writes in both directions, partition: ${cut}`, async (t) => {
      const network = new Network(2);
      const ends: ChildProcess[] = [];
      t.teardown(() => {
        for (const end of ends) end.kill('SIGKILL');
        network.remove();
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

/** Echoes datagrams. Given a host, it sends a burst there instead, and prints the first round trip and the echoes. */
const ECHO = `
  process.stdin.on('end', () => process.exit()).resume();
  const socket = dgram.createSocket('udp4');
  const [, host] = process.argv;
  const [echoes, start] = [[], performance.now()];
  let first;
  socket.on('message', (data, from) => {
    if (!host) return socket.send(data, from.port, from.address);
    first ??= performance.now() - start;
    if (echoes.push(Number(data)) === 20) console.log(JSON.stringify({ first, echoes }));
  });
  socket.bind(host ? 0 : ${PORT}, () => {
    if (!host) console.log('listens');
    else for (let i = 0; i < 20; i += 1) socket.send(String(i), ${PORT}, host);
  });
`;

const reasonForDelays = missingForDelays();

if (reasonForDelays !== null) {
  needing(unless(reasonForDelays), test)('link delays', () => {});
} else {
  test('delays keep the order of packets, and neither they nor loss affect clients', async (t) => {
    const network = new Network(2);
    const ends: ChildProcess[] = [];
    t.teardown(() => {
      for (const end of ends) end.kill('SIGKILL');
      network.remove();
    });
    await network.create();
    const run = (n: number | null, ...host: string[]) => {
      const namespace = n === null ? '/proc/self/ns/net' : network.namespace(n);
      const end = spawn('nsenter', [`--net=${namespace}`, process.execPath, '-e', ECHO, ...host]);
      ends.push(end);
      return line(end);
    };
    await network.delay({ roundTrip: () => 200, jitter: 0.5 });
    t.is(await run(1), 'listens');
    const { first, echoes } = JSON.parse(await run(2, network.address(1)));
    t.true(first >= 100, `the round trip took ${first} ms`);
    t.deepEqual(echoes, [...Array(20).keys()]);
    await network.delay({ roundTrip: () => 3_600_000, loss: 1 });
    t.is(JSON.parse(await run(null, network.address(1))).echoes.length, 20);
  });
}

/** The next chunk of the process's output. */
async function line({ stdout }: ChildProcess): Promise<string> {
  if (stdout === null) throw new TypeError('stdout is not piped');
  const [chunk] = (await once(stdout, 'data')) as [Buffer];
  return chunk.toString().trim();
}
