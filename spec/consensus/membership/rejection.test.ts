/** What a node remembers about its peers' stores, and how it handles being rejected. */

import test, { type ExecutionContext } from 'ava';
import { createService } from '../../../src/app/node/service.ts';
import { firstMembership } from '../../../src/consensus/cluster/membership.ts';
import { clusterOf } from '../../../src/consensus/transport/hello.ts';
import type { Links, LinksListener } from '../../../src/consensus/transport/links.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import type { CounterTypes } from '../../../src/counter/state/state.ts';
import type { Settings } from '../../../src/service/settings.ts';
import { FakeClock } from '../../fake-clock.ts';
import { membershipOf } from '../cluster/membership.ts';
import { instanceOn } from '../engine/test-node.ts';
import { MemoryDisk, MemoryStore, type MemoryStoreOptions } from '../store/memory-store.ts';

const [SELF, PEER] = ['127.0.0.1:1', '127.0.0.2:1'];

/** A node with stubbed links. `listener` gives access to the callbacks that the links would call. */
function serviceOn(
  t: ExecutionContext,
  disk: MemoryDisk<CounterTypes>,
  options: MemoryStoreOptions = {},
  left: () => void = () => t.fail(),
) {
  const listeners: LinksListener[] = [];
  const logged: string[] = [];
  const store = Object.assign(new MemoryStore(disk, options), {
    rejection: null,
    setRejection: async () => {},
  });
  const links: Partial<Links> = {
    identify: async () => new Map(),
    alive: () => new Set(),
    helloResults: new Map(),
    sendHellos: async () => [],
    requestPeer: async () => null,
    configure: () => {},
    invite: () => {},
    postponeGossip: () => {},
    leave: () => {},
    send: () => {},
  };
  const settings: Partial<Settings> = {
    advertise: SELF,
    minority: 'accept',
    commitTimeout: 1,
    readTimeout: 1,
  };
  const service = createService({
    clock: new FakeClock(),
    settings: settings as Settings,
    store,
    boot: 'c',
    log: (...line) => logged.push(JSON.stringify(line)),
    trace: null,
    failed: () => t.fail(),
    left,
    listening: () => ({ host: '127.0.0.1', port: 1 }),
    createLinks: (listener) => {
      listeners.push(listener);
      return links as Links;
    },
  });
  return { service, store, logged, listener: () => listeners[0] };
}

test('a node that is rejected while it persists its configuration acknowledges nothing', async (t) => {
  const { service, listener } = serviceOn(t, new MemoryDisk(COUNTER_MACHINE, 'emptied'), {
    complete: (finish) =>
      queueMicrotask(() => {
        const known = { id: SELF, identity: 'the store before', incarnation: 7, boot: 'a', position: 0 };
        const peer = { identity: 'of the peer', incarnation: 1, boot: 'b' };
        listener()?.admit({
          ...peer,
          cluster: '',
          id: PEER,
          initialAddress: PEER,
          from: PEER,
          to: SELF,
          known,
        });
        finish();
      }),
  });
  const { type } = await service.configure({ addresses: [SELF, PEER], forget: [], epoch: null });
  t.is(type, 'conflict');
  service.execute({ type: 'sum', counter: 'a', amount: 1n }, (outcome) => t.is(outcome.type, 'unavailable'));
  t.regex(service.readiness().reason, /has lost its store/);
});

test('a replacement node is not rejected by a peer that missed the replacement', async (t) => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
  const first = membershipOf(SELF, [SELF, PEER]);
  const voters = [
    { address: SELF, id: 'own' },
    { address: PEER, id: 'peer' },
  ];
  disk.membership = { ...first, self: 'own', configuration: { ...first.configuration, epoch: 2, voters } };
  const { service, listener } = serviceOn(t, disk);
  await service.node.resume();
  const hello = {
    ...instanceOn('peer'),
    cluster: '',
    id: 'peer',
    initialAddress: PEER,
    from: PEER,
    to: SELF,
  };
  const former = { ...instanceOn('the store before'), id: 'the store before', position: 0 };
  t.is(listener()?.admit({ ...hello, known: former }), null);
  // Running on an old copy is still detected.
  const later = { id: 'own', identity: 'own', incarnation: 7, boot: 'later', position: 0 };
  t.is(listener()?.admit({ ...hello, known: later })?.status, 410);
});

test('a rejection takes effect even if it cannot be persisted, and the log explains what to do', async (t) => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
  disk.membership = firstMembership('own', SELF, [SELF, PEER]);
  const { service, listener, store, logged } = serviceOn(t, disk);
  store.setRejection = () => Promise.reject(new Error('ENOSPC'));
  await service.node.resume();
  const hello = {
    ...instanceOn('peer'),
    cluster: '',
    id: 'peer',
    initialAddress: PEER,
    from: PEER,
    to: SELF,
  };
  const known = { ...instanceOn('the store before'), id: 'own', position: 0 };
  t.is(listener()?.admit({ ...hello, known })?.status, 410);
  await new Promise(setImmediate);
  t.false(service.readiness().ready);
  t.regex(logged.join('\n'), /rejection not saved.*ENOSPC.*free space/);
});

test('an invitation rejects only an unconfigured node at the address of a voter with another store', async (t) => {
  for (const [id, isConfigured, isRejected] of [
    ['another', false, true],
    ['another', true, false],
    // This voter has never started, so it has no store to lose.
    [null, false, false],
  ] as const) {
    const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
    const first = firstMembership('own', SELF, [SELF, PEER]);
    if (isConfigured) disk.membership = first;
    const { service } = serviceOn(t, disk);
    await service.node.resume();
    const configuration = { ...first.configuration, epoch: 2, voters: [{ address: SELF, id }] };
    service.node.admission.checkListed({ ...first, stores: {}, configuration }, PEER, SELF);
    t.is(service.readiness().rejectedBy, isRejected ? PEER : undefined);
  }
});

test('a readmitted node does not reuse its batch numbers', async (t) => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
  const first = firstMembership('own', SELF, [SELF, PEER]);
  disk.membership = { ...first, peers: { peer: { ...instanceOn('peer'), position: 0 } } };
  const { service, listener, store } = serviceOn(t, disk);
  await service.node.resume();
  const increment = (counter: string) =>
    new Promise<string>((resolve) => {
      service.execute({ type: 'sum', counter, amount: 1n }, ({ type }) => resolve(type));
    });
  t.is(await increment('before'), 'recorded');
  const known = { ...instanceOn('the store before'), id: 'own', position: 0 };
  listener()?.admit({
    ...instanceOn('peer'),
    cluster: clusterOf(first.cluster),
    id: 'peer',
    initialAddress: PEER,
    from: PEER,
    to: SELF,
    known,
  });
  t.is(await increment('between'), 'unavailable');
  const voters = [{ address: SELF, id: 'own' }];
  const configuration = { ...first.configuration, epoch: 2, voters, before: voters };
  await listener()?.invited({ ...first, configuration, address: SELF });
  t.is(await increment('after'), 'counted');
  const earlier = store.load('before')?.pending?.sealed?.number.sequence ?? Infinity;
  const later = store.load('after')?.register.vote?.state.origins.get('own')?.number.sequence ?? 0;
  t.true(later > earlier, `${later} after ${earlier}`);
});

test('a removed node is not mistaken for an earlier node at the same address', async (t) => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
  const membership = membershipOf(SELF, [SELF]);
  const leavers = ['first', 'second'].map((id) => ({ address: PEER, id }));
  const peers = {
    first: { ...instanceOn('first'), position: 0 },
    second: { ...instanceOn('second'), position: 0 },
  };
  disk.membership = {
    ...membership,
    peers,
    configuration: { ...membership.configuration, epoch: 3, leavers },
  };
  const { service, listener } = serviceOn(t, disk);
  await service.node.resume();
  // The address is ambiguous: either node could be using it.
  t.is(listener()?.known(PEER, null), null);
  t.is(listener()?.known(PEER, 'first')?.identity, 'first');
  t.is(listener()?.known(PEER, 'second')?.identity, 'second');
  // An unknown ID is compared with the latest store, so a wiped node is detected.
  t.is(listener()?.known(PEER, 'third')?.identity, 'second');
});

for (const hasLeft of [false, true]) {
  test(`a node that ${hasLeft ? 'has left' : 'is still determining its address'} is not treated as unconfigured`, async (t) => {
    const disk = new MemoryDisk(COUNTER_MACHINE, 'own');
    const first = firstMembership('own', PEER, [PEER]);
    const voters = [{ address: PEER, id: 'own' }];
    disk.membership = { ...first, hasLeft, configuration: { ...first.configuration, epoch: 2, voters } };
    const { service } = serviceOn(t, disk, {}, () => {});
    await service.node.resume();
    const { reason } = service.readiness();
    const { type } = await service.configure({ addresses: [SELF], forget: [], epoch: null });
    t.is(disk.membership.configuration.epoch, 2);
    t.is(type, 'unavailable');
    t.notRegex(reason, /not configured/);
  });
}
