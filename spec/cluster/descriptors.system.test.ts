import { once } from 'node:events';
import { connect } from 'node:net';
import test from 'ava';
import { eventually, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { LONG_AMOUNT, rotateJournal } from './journal.ts';

const DESCRIPTORS = 256;

test('clients that leak connections cannot starve the store, peers or other clients of file descriptors', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [victim, peer, third] = cluster.nodes;
  if (victim === undefined || peer === undefined || third === undefined)
    throw new RangeError('too few nodes');
  await victim.stop('SIGTERM');
  await victim.start(`ulimit -n ${DESCRIPTORS}`);
  await victim.ready();
  for (let leaked = 0; leaked < DESCRIPTORS; leaked += 1) {
    const socket = connect(Number(new URL(victim.url).port), '127.0.0.1').on('error', () => {});
    t.teardown(() => socket.destroy());
    await once(socket, 'connect');
    // A connection that has sent a request stays open for a minute.
    socket.write('GET /counter/c/value HTTP/1.1\r\nHost: a\r\n\r\n');
  }

  // A connection must be idle for a moment before it can be evicted.
  const increment = (counter: string) =>
    eventually(`an increment\n${victim.log}`, () =>
      victim.request('POST', `/counter/${counter}`, LONG_AMOUNT).then(
        ({ status }) => (status < 300 ? true : null),
        () => null,
      ),
    );
  await rotateJournal(cluster.home(victim), increment);
  await third.stop('SIGKILL');
  await peer.stop('SIGKILL');
  await peer.start();
  await peer.ready();
  t.is(victim.log.match(/too many connections/g)?.length, 1);
});
