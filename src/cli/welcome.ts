/** `quorate` without a command: suggests the next steps. */
import type { Address } from '../cluster/configuration.ts';
import { ask, jsonOf, type NodeResponse, urlOf } from './ask.ts';
import { table } from './table.ts';

export async function welcome(node: Address, version: string): Promise<void> {
  const answer = await ask(node, '/config').catch(() => null);
  const next = stepsAfter(answer, node);
  console.log(
    [
      `Quorate ${version}, a replicated database of counters.`,
      answer === null ? `No node answers at ${node}.` : `A node answers at ${node}.`,
      '',
      table([...next, ['quorate --help', 'lists all commands']].map((row) => ['', ...row])),
    ].join('\n'),
  );
}

function stepsAfter(answer: NodeResponse | null, node: Address): string[][] {
  if (answer === null)
    return [
      ['quorate cluster', 'runs three nodes on this machine, to try things out'],
      ['quorate start 1', 'runs one node, and keeps its data'],
    ];
  if (answer.code === 'token-needed')
    return [['export QUORATE_TOKEN=…', 'the node asks for a token that it knows']];
  if (answer.code === 'tls-required') return [['export QUORATE_TLS_CA=ca.pem', 'the node speaks TLS only']];
  if (jsonOf(answer).epoch === 0)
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
