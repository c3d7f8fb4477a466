/** `quorate members`: shows the nodes of a cluster, and changes them. */
import { setTimeout as pause } from 'node:timers/promises';
import * as z from 'zod';
import { parseNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { majority } from '../paxos/environment.ts';
import { Failure } from './exit.ts';
import { Progress, table } from './output.ts';
import { jsonOf, NoResponseError, requestNode, requestOk } from './request.ts';

export interface MembersOptions {
  readonly node: Address;
  /** Prints the answer of GET /config in place of a table. */
  readonly json?: true;
  /** Confirms a change that keeps less than a majority of the current nodes. */
  readonly force?: true;
}

const member = { address: z.string(), id: z.string() };
const Report = z.object({
  actors: z.array(z.string()),
  epoch: z.int(),
  nodes: z.array(z.object({ ...member, carriedOver: z.number(), unreachableSince: z.string().optional() })),
  leavers: z.array(z.object({ ...member, drained: z.boolean() })),
});
type Report = z.infer<typeof Report>;
type DepartingNode = Report['leavers'][number];

/** The body of POST /config. */
interface Change {
  readonly actors: readonly Address[];
  readonly forget?: readonly string[];
}

const POLL_MS = 200;
/** Milliseconds for which a person waits to see that all nodes of a new cluster are there. */
const CONNECT_WAIT_MS = 3_000;
/** Characters of an id that people see. */
const SHORT_ID = 8;

export async function showMembers(options: MembersOptions): Promise<void> {
  print(await reportOf(options.node), options);
}

export function addMembers(addresses: readonly Address[], options: MembersOptions): Promise<void> {
  return change(options, ({ actors }) => ({ actors: [...new Set([...actors, ...addresses])] }));
}

export function removeMembers(addresses: readonly Address[], options: MembersOptions): Promise<void> {
  return change(options, (report) => {
    for (const address of addresses) expectMember(report, address);
    return { actors: report.actors.filter((actor) => !addresses.includes(actor)) };
  });
}

/** `next` may be `former`: then the node there has lost its disk. */
export async function replaceMember(
  previous: Address,
  next: Address,
  options: MembersOptions,
): Promise<void> {
  // A node that lost its data doesn't know its cluster, but it knows which member rejected it.
  const { rejectedBy } = jsonOf(await requestNode(options.node, '/readyz', undefined, 'application/json'));
  const node = typeof rejectedBy === 'string' ? rejectedBy : options.node;
  return change({ ...options, node }, (report) => {
    expectMember(report, previous);
    return { actors: [...report.actors.filter((actor) => actor !== previous && actor !== next), next] };
  });
}

/** Each name is an address or an id, whole or as `quorate members` shows it. */
export function forgetMembers(names: readonly string[], options: MembersOptions): Promise<void> {
  return change(options, ({ actors, leavers }) => {
    const forget = names.flatMap((name) => {
      const parsed = parseNode(name);
      const wanted = parsed.kind === 'node' ? parsed.node : name;
      const named = leavers.filter(({ address, id }) => [address, id, shortId(id)].includes(wanted));
      if (named.length > 0) return named.map(({ id }) => id);
      const known = leavers.map(({ address, id }) => `${address} (${shortId(id)})`).join(', ');
      throw new Error(
        `${name} is no removed node. ${known === '' ? 'There is none.' : `Removed are ${known}.`}`,
      );
    });
    return { actors, forget };
  });
}

function expectMember({ actors, leavers }: Report, address: Address): void {
  if ([...actors, ...leavers.map((leaver) => leaver.address)].includes(address)) return;
  if (actors.length === 0)
    throw new Error('The node that was asked belongs to no cluster: --node ADDRESS asks another one.');
  throw new Error(`${address} is no node of this cluster. Its nodes are ${actors.join(', ')}.`);
}

async function reportOf(node: Address): Promise<Report> {
  const { body } = await requestOk(node, '/config');
  return Report.parse(JSON.parse(body));
}

/** Milliseconds without progress after which `waitsForChange` gives up. */
const STALLED_MS = 30_000;

/** Waits until the nodes have taken over all counters. False if they had them already, make no progress, or do not tell. */
export async function waitForTransfer(node: Address): Promise<boolean> {
  let [shares, deadline] = ['', Infinity];
  while (performance.now() < deadline) {
    const report = await reportOf(node).catch(() => null);
    if (report === null) break;
    if (transferProgress(report).every((share) => share >= 1)) return shares !== '';
    if (shares === '') console.error('Waiting: the nodes were changed, and still carry the counters over');
    if (transferProgress(report).join() !== shares) deadline = performance.now() + STALLED_MS;
    shares = transferProgress(report).join();
    await pause(POLL_MS);
  }
  return false;
}

/** Asks for a change, and waits until the nodes hold all counters. */
async function change(options: MembersOptions, plan: (report: Report) => Change): Promise<void> {
  const before = await reportOf(options.node);
  const { epoch } = before;
  const wanted = { ...plan(before), ...(epoch === 0 ? {} : { epoch }) };
  if (!options.force) expectMajorityRemains(before, wanted);
  const after = await follow(options.node, before, wanted);
  print(after, options);
  if (options.json) return;
  for (const id of wanted.forget ?? [])
    console.log(`\n${shortId(id)} is forgotten. The increments that only it had (posted 202) are given up.`);
  // The node that was asked may be a removed one.
  const [node = options.node] = after.actors.includes(options.node) ? [] : after.actors;
  for (const leaver of after.leavers) console.log(`\n${advice(leaver, after, node)}`);
}

/** The command always sends the epoch, to detect concurrent changes, so the node would not ask for a confirmation. */
function expectMajorityRemains({ actors }: Report, wanted: Change): void {
  const remaining = actors.filter((actor) => wanted.actors.includes(actor)).length;
  if (actors.length === 0 || remaining >= majority(actors.length)) return;
  throw new Error(
    `This keeps only ${remaining} of the ${actors.length} current nodes, and removed nodes cannot rejoin with their ` +
      'data. Nothing was changed. To confirm, run the command again with --force.',
  );
}

async function follow(node: Address, before: Report, wanted: Change): Promise<Report> {
  const progress = new Progress();
  // A first config is answered before the nodes have met.
  const meetUntil = before.epoch === 0 ? performance.now() + CONNECT_WAIT_MS : 0;
  let latest = before;
  let status: number | null = null;
  const answered = post(node, wanted).then((answer) => {
    status = answer;
  });
  try {
    for (;;) {
      await Promise.race([answered, pause(POLL_MS)]);
      const hasAnswered = status !== null;
      latest = await latestOf([node, ...latest.actors, ...wanted.actors], latest);
      const isDone =
        status === 200 ? performance.now() > meetUntil || areConnected(latest) : isTransferred(latest);
      if (hasAnswered && isDone) return latest;
      progress.show('The nodes carry the counters over.', Math.min(...transferProgress(latest)));
      if (hasAnswered) await pause(POLL_MS);
    }
  } finally {
    progress.end();
  }
}

/** Resolves with the status if the change is decided: 200 when it is done, 202 when it is not. */
async function post(node: Address, wanted: Change): Promise<number> {
  const { status, body } = await requestNode(node, '/config', wanted).catch((error: unknown) => {
    const hint = 'The change may have happened or not: `quorate members` tells.';
    throw error instanceof NoResponseError ? new Failure(`${error.message}. ${hint}`, 'unknown') : error;
  });
  if (status === 200 || status === 202) return status;
  throw status === 520 ? new Failure(body.trim(), 'unknown') : new Error(body.trim());
}

/** The node that was asked may be among the removed ones, and end. Then the others tell how far the change is. */
async function latestOf(nodes: readonly Address[], known: Report): Promise<Report> {
  for (const node of nodes) {
    const report = await reportOf(node).catch(() => null);
    if (report !== null && report.epoch >= known.epoch) return report;
  }
  return known;
}

/** The share of the counters that each reachable node holds. */
function transferProgress({ nodes }: Report): number[] {
  return nodes.flatMap(({ carriedOver, unreachableSince }) =>
    unreachableSince === undefined ? [carriedOver] : [],
  );
}

function areConnected({ nodes }: Report): boolean {
  return nodes.every(({ unreachableSince }) => unreachableSince === undefined);
}

function isTransferred(report: Report): boolean {
  const shares = transferProgress(report);
  return 2 * shares.length > report.nodes.length && shares.every((share) => share === 1);
}

function advice({ address, id, drained }: DepartingNode, { actors }: Report, node: Address): string {
  const name = `${address} (${shortId(id)})`;
  if (drained) return `${name} is removed, and all its increments are counted. It ends by itself.`;
  return [
    actors.includes(address)
      ? `${name} has lost its disk.`
      : `${name} is removed, but may have increments to count. Let it run: it ends by itself.`,
    `If it never comes back: quorate members forget ${id} --node ${node}`,
    'This gives up the increments that only it has (answered 202).',
  ].join('\n');
}

function print(report: Report, { node, json }: MembersOptions): void {
  if (json) {
    console.log(JSON.stringify(report));
    return;
  }
  if (report.epoch === 0) {
    console.log(`${node} belongs to no cluster yet: quorate members add ADDRESS… --node ${node}`);
    return;
  }
  const nodes = report.nodes.map(({ address, id, carriedOver, unreachableSince }) => [
    address,
    shortId(id),
    unreachableSince === undefined ? 'yes' : `not since ${unreachableSince}`,
    `${Math.floor(100 * carriedOver)} %`,
  ]);
  console.log(table([['NODE', 'ID', 'REACHED', 'COUNTERS'], ...nodes]));
  if (report.leavers.length === 0) return;
  const leavers = report.leavers.map(({ address, id, drained }) => [
    address,
    shortId(id),
    drained ? 'all counted' : 'may have some to count',
  ]);
  console.log(`\n${table([['REMOVED', 'ID', 'INCREMENTS'], ...leavers])}`);
}

function shortId(id: string): string {
  return z.uuid().safeParse(id).success ? id.slice(0, SHORT_ID) : id;
}
