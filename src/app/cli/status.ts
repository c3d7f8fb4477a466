/** `quorate status`, which shows the same data as the dashboard, and `quorate` without a command. */
import { setTimeout as pause } from 'node:timers/promises';
import table from 'text-table';
import { ago, count, time } from '../../../dashboard/format.ts';
import { backupSummary, diagnose } from '../../../dashboard/health.ts';
import { type ClusterStatus, Model, type NodeView, roleOf, type View } from '../../../dashboard/model.ts';
import { forCommandLine, RESTORE_ADVICE } from './advice.ts';
import { exitOnOutputError } from './exit.ts';
import { Failover, failOver } from './failover.ts';
import { PITCH } from './output.ts';
import { isTransient, jsonOf, type NodeResponse, requestNode, requestOk, urlOf } from './request.ts';
import { isUrl, type Target, type Targets } from './targets.ts';

export interface StatusOptions {
  readonly node: Targets;
  readonly json?: true;
  /** Refreshes until the process is interrupted. */
  readonly watch?: true;
}

/** Rates are computed over one second, from the first and the last of three polls. */
const POLL_INTERVAL_MS = 500;
const POLLS = 3;
/** The node has to read every record to count the live counters. */
const MAX_COUNTED_RECORDS = 100_000;

/** Resolves with the exit code, which is 1 if none of the nodes is ready. */
export async function showStatus({ node: nodes, json, watch }: StatusOptions): Promise<number> {
  process.stdout.on('error', exitOnOutputError);
  const failover = new Failover(nodes);
  const silence = `${nodes.join(', ')} did not respond`;
  let [node, model] = ['', new Model()];
  const poll = async (target: Target) => {
    const { body } = await requestOk(target, '/dashboard/nodes');
    const status: ClusterStatus = JSON.parse(body);
    // A model follows one node's view.
    if (target !== node) [node, model] = [target, new Model()];
    if (watch && !status.own.ready) failover.reset();
    return model.update(status, performance.now());
  };
  for (let polls = 1; ; polls += 1) {
    const view = await failover.run(poll).catch((error: unknown) => {
      if (watch && isTransient(error)) return null;
      throw error;
    });
    const isLast = json || view?.nodes.length === 0 || polls >= POLLS;
    if (view !== null && !watch && isLast) {
      console.log(
        json ? JSON.stringify(view.cluster) : formatStatus(view, node, await countLive(view, node)),
      );
      return view.cluster.own.ready ? 0 : 1;
    }
    if (json) console.log(JSON.stringify(view?.cluster ?? { error: silence }));
    else if (watch && polls >= POLLS) redraw(view === null ? `${silence}.` : formatStatus(view, node, null));
    await pause(POLL_INTERVAL_MS);
  }
}

/** On a terminal, replaces the previous output. */
function redraw(text: string): void {
  console.log(process.stdout.isTTY ? `\x1b[H\x1b[J${text}` : `${text}\n`);
}

/** Null if the node can't list its counters, the token may not read all of them, or counting would take too long. */
async function countLive({ cluster: { own } }: View, node: Target): Promise<number | null> {
  if (!own.ready || own.records > MAX_COUNTED_RECORDS) return null;
  const response = await requestNode(node, '/counters?sum', { accept: 'application/json' }).catch(() => null);
  return response?.status === 200 ? Number(jsonOf(response).counters) : null;
}

function formatStatus(view: View, node: Target, live: number | null): string {
  const findings = diagnose(view);
  const [{ headline, detail, advice }] = findings;
  if (view.cluster.own.rejectedBy !== undefined || view.cluster.own.awaitsRepair)
    return `${headline}. ${forCommandLine(detail)}\n${advice}`;
  if (view.nodes.length === 0)
    return `${headline}. To create a cluster, run: quorate members add ADDRESS… --node ${node}\n${RESTORE_ADVICE}`;
  const { records, keys, policies } = view.cluster.own;
  const rows = view.nodes.map(({ address, state, since, rejection, status, rates }: NodeView) => [
    address,
    rejection !== null ? 'rejected' : state === 'up' || since === null ? state : `${state} for ${ago(since)}`,
    status === null ? '–' : roleOf(status),
    ...[rates?.increments, rates?.reads].map((rate) => (rate === undefined ? '–' : count(rate))),
    time(rates?.p99 ?? null).join(' '),
    status?.version ?? '–',
  ]);
  return [
    ...findings.flatMap((one) => [
      `${one.headline}. ${forCommandLine(one.detail)}`,
      ...(one.advice === null ? [] : [one.advice]),
    ]),
    '',
    table([['NODE', 'STATE', 'ROLE', 'INCREMENTS/S', 'READS/S', 'P99', 'VERSION'], ...rows]),
    '',
    `${live === null ? '' : `Counters: ${count(live)}. `}Records on disk: ${count(records)}. Keys and holds: ${count(keys.stored)} of ${count(keys.max)}.`,
    `Backups: ${backupSummary(view)}`,
    ...(policies ? [`Policies: ${policies}`] : []),
    `Dashboard: ${urlOf(node, '/')}`,
  ].join('\n');
}

/** `quorate` without a command: suggests the next steps. */
export async function welcome(nodes: Targets, version: string): Promise<void> {
  const ask = async (node: Target) => ({ node, response: await requestNode(node, '/config') });
  const { node, response } = await failOver(nodes, ask).catch(() => ({
    node: nodes.join(', '),
    response: null,
  }));
  const next = nextSteps(response, node);
  console.log(
    [
      `Quorate ${version}`,
      `${PITCH}.`,
      '',
      response === null ? `No node is running at ${node}.` : `A node is running at ${node}.`,
      '',
      table([...next, ['quorate --help', 'list all commands']].map((row) => ['', ...row])),
    ].join('\n'),
  );
}

function nextSteps(response: NodeResponse | null, node: Target): string[][] {
  if (response === null)
    return [
      ['quorate cluster --demo', 'try it with sample customers, plans and credits'],
      ['quorate cluster', 'run a local three-node cluster'],
      ['quorate start 1', 'run a single node with persistent data'],
    ];
  if (response.code === 'token-needed')
    return [['export QUORATE_TOKEN=…', 'the node requires a valid token']];
  if (response.code === 'tls-required') return [['export QUORATE_TLS_CA=ca.pem', 'the node requires TLS']];
  if (jsonOf(response).epoch === 0)
    return [
      [`quorate members add ${isUrl(node) ? new URL(node).host : node}`, 'create a single-node cluster'],
      ['quorate members add ADDRESS…', 'create a cluster from several running nodes'],
      ['quorate restore LOCATION --members …', 'bring back a lost cluster from its backups'],
    ];
  return [
    ['quorate plan ls', 'list the customers and their plans'],
    ['quorate plan show NAME', "explain a customer's limits and usage"],
    ['quorate add apples 5', 'add 5 to a counter and print its value'],
    ['quorate status', 'show the cluster status'],
    [urlOf(node, '/'), 'open the dashboard in a browser'],
  ];
}
