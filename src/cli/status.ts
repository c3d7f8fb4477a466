/** `quorate status`: the state of a cluster, as one of its nodes sees it. The dashboard shows the same. */
import { setTimeout as pause } from 'node:timers/promises';
import { ago, count, time } from '../../dashboard/format.ts';
import { type ClusterStatus, healthOf, Model, type NodeView, type View } from '../../dashboard/model.ts';
import type { Address } from '../cluster/configuration.ts';
import { exitOnOutputError } from './exit.ts';
import { table } from './output.ts';
import { jsonOf, type NodeResponse, NoResponseError, requestNode, requestOk, urlOf } from './request.ts';

export interface StatusOptions {
  readonly node: Address;
  readonly json?: true;
  /** Shows it again and again, until a signal ends the process. */
  readonly watch?: true;
}

/** Milliseconds between two polls. Rates are computed from the first and the last poll of a second. */
const POLL_INTERVAL_MS = 500;
const POLLS = 3;

/** Resolves with the exit code: 1 if the node counts nothing now. */
export async function showStatus({ node, json, watch }: StatusOptions): Promise<number> {
  process.stdout.on('error', exitOnOutputError);
  const model = new Model();
  const poll = async () => {
    const { body } = await requestOk(node, '/dashboard/nodes');
    const told: ClusterStatus = JSON.parse(body);
    return model.update(told, performance.now());
  };
  for (let polls = 1; ; polls += 1) {
    const view = await poll().catch((error: unknown) => {
      if (watch && error instanceof NoResponseError) return null;
      throw error;
    });
    const isLast = json || view?.nodes.length === 0 || polls >= POLLS;
    if (view !== null && !watch && isLast) {
      console.log(json ? JSON.stringify(view.cluster) : formatStatus(view, node));
      return view.cluster.own.ready ? 0 : 1;
    }
    if (json) console.log(JSON.stringify(view?.cluster ?? { error: `${node} does not answer` }));
    else if (watch && polls >= POLLS)
      redraw(view === null ? `${node} does not answer.` : formatStatus(view, node));
    await pause(POLL_INTERVAL_MS);
  }
}

/** Prints the state. On a terminal it replaces the former state. */
function redraw(text: string): void {
  console.log(process.stdout.isTTY ? `\x1b[H\x1b[J${text}` : `${text}\n`);
}

function formatStatus(view: View, node: Address): string {
  const { headline, detail } = healthOf(view);
  if (view.nodes.length === 0)
    return `${headline}. Tell it the nodes of the cluster: quorate members add ADDRESS… --node ${node}`;
  const rows = view.nodes.map(({ address, state, since, status, rates }: NodeView) => [
    address,
    state === 'up' || since === null ? state : `${state} for ${ago(since)}`,
    status === null ? '–' : count(status.led),
    ...[rates?.increments, rates?.reads].map((rate) => (rate === undefined ? '–' : count(rate))),
    time(rates?.p99 ?? null).join(' '),
  ]);
  return [
    `${headline}. ${detail}`,
    '',
    table([['NODE', 'STATE', 'LEADS', 'INCREMENTS/S', 'READS/S', 'P99'], ...rows]),
    '',
    `Counters: ${count(view.cluster.own.counters)}. In a browser: ${urlOf(node, '/')}`,
  ].join('\n');
}

/** `quorate` without a command: suggests the next steps. */

export async function welcome(node: Address, version: string): Promise<void> {
  const response = await requestNode(node, '/config').catch(() => null);
  const next = nextSteps(response, node);
  console.log(
    [
      `Quorate ${version}, a replicated database of counters.`,
      response === null ? `No node answers at ${node}.` : `A node answers at ${node}.`,
      '',
      table([...next, ['quorate --help', 'lists all commands']].map((row) => ['', ...row])),
    ].join('\n'),
  );
}

function nextSteps(response: NodeResponse | null, node: Address): string[][] {
  if (response === null)
    return [
      ['quorate cluster', 'runs three nodes on this machine, to try things out'],
      ['quorate start 1', 'runs one node, and keeps its data'],
    ];
  if (response.code === 'token-needed')
    return [['export QUORATE_TOKEN=…', 'the node asks for a token that it knows']];
  if (response.code === 'tls-required') return [['export QUORATE_TLS_CA=ca.pem', 'the node speaks TLS only']];
  if (jsonOf(response).epoch === 0)
    return [
      [`quorate members add ${node}`, 'makes it a cluster of one node'],
      ['quorate members add ADDRESS…', 'makes a cluster of several nodes that run'],
    ];
  return [
    ['quorate add apples 5', 'adds 5 to a counter, and prints its value'],
    ['quorate status', 'shows the cluster'],
    [urlOf(node, '/'), 'shows it in a browser'],
  ];
}
