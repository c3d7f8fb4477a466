import test, { type ExecutionContext } from 'ava';
import type { ConfigReport } from '../../../src/service/api/service.ts';
import {
  eventually,
  freePorts,
  type NodeProcess,
  ProcessCluster,
} from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { fullTest } from '../../extent.ts';

async function clusterOf(t: ExecutionContext, size: number) {
  const cluster = await ProcessCluster.start(size);
  t.teardown(() => cluster.dispose());
  const [first, last] = [cluster.nodes.at(0), cluster.nodes.at(-1)];
  if (first === undefined || last === undefined) throw new RangeError('no node');
  return {
    cluster,
    first,
    last,
    members: (...args: string[]) => quorate('members', ...args, '--node', first.node),
  };
}

async function another(t: ExecutionContext, cluster: ProcessCluster, id: string): Promise<NodeProcess> {
  const [port = 0] = await freePorts(1);
  const node = cluster.another(id, port);
  t.teardown(() => node.stop('SIGKILL').then(() => {}));
  await node.start();
  return node;
}

test('members lists the nodes, adds one, and removes another, which then exits', async (t) => {
  const { cluster, first, last: second, members } = await clusterOf(t, 2);
  t.is((await first.request('POST', '/counter/a', '5')).body, '5');
  const shown = await members();
  t.is(shown.code, 0, shown.errors);
  t.regex(shown.output, /^NODE +ID +REACHABLE +TRANSFERRED\n/);
  for (const { node } of cluster.nodes)
    t.regex(shown.output, new RegExp(`^${node} +[0-9a-f]{8} +yes +100%$`, 'm'));

  const third = await another(t, cluster, '3');
  const added = await members('add', third.node);
  t.is(added.code, 0, added.errors);
  t.true(added.output.includes(third.node));
  // Retrying, as after a lost response, changes nothing.
  t.is((await members('add', third.node)).code, 0);

  const removed = await members('remove', second.node);
  t.is(removed.code, 0, removed.errors);
  t.regex(removed.output, new RegExp(`REMOVED[^]*${second.node}`));
  // The command waits for the state transfer.
  t.is([...removed.output.matchAll(/ yes +100%$/gm)].length, 2, removed.output);
  t.is(await second.exited(), 0);
  t.is((await third.request('POST', '/counter/a', '1')).body, '6');
  const { output } = await members('--json');
  t.deepEqual(JSON.parse(output).actors.sort(), [first.node, third.node].sort());
});

test('a node that lost its disk is replaced, though never by a member, and the printed command forgets it', async (t) => {
  const { cluster, first, members } = await clusterOf(t, 3);
  const lost = cluster.nodes[2] as NodeProcess;
  t.is((await lost.request('POST', '/counter/a', '5')).body, '5');
  const shrinking = await members('replace', lost.node, first.node);
  t.regex(shrinking.errors, /is already a member/);
  t.is(shrinking.code, 1);
  t.is(JSON.parse((await members('--json')).output).actors.length, 3);
  await lost.stop('SIGKILL');
  await cluster.lose(lost);
  await eventually('the node is unreachable', async () =>
    (await first.request('GET', '/readyz')).body.includes('2 of 3 nodes') ? true : null,
  );
  await eventually(
    'the members say so',
    async () => (await first.request('GET', '/config')).body.includes('unreachableSince') || null,
  );
  // The other member's disk may be on its way to that address.
  t.regex(
    (await members('replace', first.node, lost.node)).errors,
    /is already a member.*Start the node there/,
  );
  const early = await quorate('members', 'replace', lost.node, lost.node, '--node', first.node);
  t.regex(early.errors, /is not responding, so it was not replaced/);
  t.is(early.code, 1);
  await lost.start();
  await eventually('the node is rejected', async () => lost.log.includes('"rejected"') || null);
  const replaced = await quorate('members', 'replace', lost.node, lost.node, '--node', lost.node);
  t.is(replaced.code, 0, replaced.errors);
  const [, command = ''] = /quorate (members forget .+)/.exec(replaced.output) ?? [];
  const forgotten = await quorate(...command.split(' '));
  t.is(forgotten.code, 0, forgotten.errors);
  t.false(forgotten.output.includes('REMOVED'));
  t.is((await lost.request('POST', '/counter/a', '1')).body, '6');
  t.is((await first.request('GET', '/readyz')).status, 200);
});

test('replace --forget is the only step after a lost disk, and spares a running node', async (t) => {
  const { cluster, first, last: lost, members } = await clusterOf(t, 3);
  t.is((await lost.request('POST', '/counter/a', '5')).body, '5');
  const running = await members('replace', lost.node, '127.0.0.1:1', '--forget');
  t.regex(running.errors, /is running, so it can hand over its pending increments/);
  t.is(running.code, 1);
  const healthy = await members('replace', lost.node, lost.node, '--forget');
  t.is(healthy.code, 0, healthy.errors);
  t.notRegex(healthy.output, /Forgot/);

  // The second time, the configuration lists the node by its ID.
  for (const expected of ['6', '7']) {
    await lost.stop('SIGKILL');
    await cluster.lose(lost);
    await lost.start();
    const command = await eventually('the node is rejected', async () => {
      const { body } = await lost.request('GET', '/readyz');
      return /run: quorate (members replace .*)/.exec(body)?.[1] ?? null;
    });
    const replaced = await quorate(...command.split(' '));
    t.is(replaced.code, 0, replaced.errors);
    t.is(replaced.output.match(/^Forgot /gm)?.length, 1);
    t.notRegex(replaced.output, /REMOVED|members forget/);
    await lost.ready();
    t.is((await lost.request('POST', '/counter/a', '1')).body, expected);
    t.like(await first.request('GET', '/counter/a/consistent_value?nodes=all'), {
      status: 200,
      body: expected,
    });
  }
});

fullTest('status names a node that was removed while it was down, until it is forgotten', async (t) => {
  const { first, last, members } = await clusterOf(t, 3);
  await last.stop('SIGKILL');
  t.like(await members('remove', last.node), { code: 0 });
  const status = async () => (await quorate('status', '--node', first.node)).output;
  const waiting = await status();
  t.true(waiting.includes(`${last.node} was removed`), waiting);
  const [, command = ''] = /quorate (members forget .+)/.exec(waiting) ?? [];
  t.like(await quorate(...command.split(' ')), { code: 0 });
  t.notRegex(await status(), /was removed/);
});

test('an impossible change prints one error message and exits with code 1', async (t) => {
  const { first, members } = await clusterOf(t, 1);
  const [port = 0] = await freePorts(1);
  const nowhere = `127.0.0.1:${port}`;
  const failures: readonly (readonly [readonly string[], string])[] = [
    [['add', nowhere], `${nowhere} is not responding: start a node there first; nothing was changed`],
    [['remove', nowhere], `${nowhere} is not a member of this cluster. Members: ${first.node}.`],
    [['forget', nowhere], `${nowhere} is not a removed node. Removed nodes: none.`],
  ];
  for (const [args, reason] of failures) {
    t.deepEqual(await members(...args), { code: 1, output: '', errors: `quorate: ${reason}\n` });
  }
  const { code, errors } = await quorate('members', '--node', nowhere);
  t.is(code, 1);
  t.is(
    errors,
    `quorate: ${nowhere} did not respond (ECONNREFUSED); use --node ADDRESS to try another node\n`,
  );
});

test('removing half of the nodes or more needs --force', async (t) => {
  const { cluster, members } = await clusterOf(t, 2);
  const removed = cluster.nodes[1]?.node ?? '';
  const rejected = await members('remove', removed);
  t.is(rejected.code, 1);
  t.regex(rejected.errors, /keeps only 1 of the 2 current nodes.*--force/);
  t.like(await members('remove', removed, '--force'), { code: 0 });
});

/** Kills both nodes, and starts the disk of `old` at the address of `dead`. */
async function moveDisk(
  t: ExecutionContext,
  cluster: ProcessCluster,
  old: NodeProcess,
  dead: NodeProcess,
  running = cluster.nodes,
) {
  for (const node of running) await node.request('POST', '/counter/a', '1');
  await Promise.all([old.stop('SIGKILL'), dead.stop('SIGKILL')]);
  const moved = cluster.another(old.id, Number(new URL(dead.url).port));
  t.teardown(() => moved.stop('SIGKILL').then(() => {}));
  await moved.start();
  return moved;
}

// Either member may come first in the configuration.
for (const [from, to] of [
  [1, 2],
  [2, 1],
] as const)
  fullTest(
    `the disk of node ${from} at the address of the dead node ${to} is not mistaken for it`,
    async (t) => {
      const { cluster, first, members } = await clusterOf(t, 3);
      const [old, dead] = [cluster.nodes[from], cluster.nodes[to]] as [NodeProcess, NodeProcess];
      const moved = await moveDisk(t, cluster, old, dead);
      for (const { node } of [first, moved])
        await eventually(`${node} reports one of the two as up`, async () => {
          const { output } = await quorate('status', '--node', node);
          const states = output.split('\n').filter((line) => line.startsWith(moved.node));
          const isRight = `${states.map((line) => line.split(/ +/)[1]).sort()}` === 'down,up';
          return (isRight && !output.includes('cannot reach each other')) || null;
        });
      await eventually(
        'the running one leads',
        async () => (await quorate('move-leader', moved.node, '--node', first.node)).code === 0 || null,
      );
      t.regex((await quorate('status', '--node', first.node)).output, /Don't\s+wipe.*members\s+add/s);
      const { body: metrics } = await first.request('GET', '/metrics');
      t.deepEqual(metrics.match(/^quorate_link_up.*/gm), [`quorate_link_up{peer="${dead.node}"} 0`]);
      t.is(JSON.parse((await quorate('top', '--json', '--node', first.node)).output).nodes.length, 2);
      const next = await another(t, cluster, '4');
      for (const command of [
        ['replace', dead.node, next.node],
        ['remove', dead.node],
      ])
        t.regex((await members(...command, '--force')).errors, /Two members have the address/);
      // Both commands that the error advises.
      const [address, size] = from === 1 ? [next.node, 3] : [dead.node, 2];
      const added = await members('add', address);
      t.is([...added.output.matchAll(/ yes +100%$/gm)].length, size, added.output + added.errors);
      t.is((await moved.request('GET', '/counter/a/consistent_value')).body, '3');
    },
  );

fullTest('a member that never started can be replaced after another has moved to its address', async (t) => {
  const cluster = await ProcessCluster.spawn(3);
  t.teardown(() => cluster.dispose());
  const [first, old, absent] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  await absent.stop('SIGKILL');
  await Promise.all([first, old].map((node) => node.request('POST', '/config', cluster.config)));
  await Promise.all([first.ready(), old.ready()]);
  await (await moveDisk(t, cluster, old, absent, [first, old])).ready();
  await first.ready();
  const next = await another(t, cluster, '4');
  const added = await quorate('members', 'add', next.node, '--node', first.node);
  t.is([...added.output.matchAll(/ yes +100%$/gm)].length, 3, added.output + added.errors);
  t.is((await next.request('GET', '/counter/a/consistent_value')).body, '2');
});

fullTest('while neither member at a shared address responds, a change must remove both', async (t) => {
  const { cluster, first, last: dead, members } = await clusterOf(t, 5);
  const moved = await moveDisk(t, cluster, cluster.nodes[3] as NodeProcess, dead);
  const reaches = (count: number) =>
    eventually(`${count} of the two members can be reached`, async () => {
      const { nodes }: ConfigReport = JSON.parse((await first.request('GET', '/config')).body);
      const listed = nodes.filter(({ address }) => address === dead.node);
      return (listed.length === 2 && listed.filter((one) => one.reachableSince).length === count) || null;
    });
  await reaches(1);
  await moved.stop('SIGKILL');
  await reaches(0);
  t.regex((await members('add', dead.node)).errors, /and none of them responds.*members remove/);
  const next = await another(t, cluster, '6');
  t.regex((await members('replace', dead.node, next.node)).errors, /Two members have the address/);
  t.like(await members('remove', dead.node), { code: 0 });
});
