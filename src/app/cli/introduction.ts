/** What `quorate cluster` prints once its nodes are ready. */

import table from 'text-table';
import { loadPolicies } from '../../counter/policy/reload.ts';
import { PITCH } from './output.ts';

interface ReadyMember {
  readonly id: string;
  readonly url: string;
  readonly redisUrl: string | null;
  readonly grpcAddress: string | null;
  readonly process: { readonly pid?: number | undefined };
}

interface ClusterSetup {
  readonly data?: string | undefined;
  readonly policies?: string;
  readonly demo?: true;
  readonly trace?: string;
}

type Example = readonly [command: string, comment: string];

export async function introduction(members: readonly ReadyMember[], setup: ClusterSetup): Promise<string> {
  const { data, policies, demo, trace } = setup;
  const [first = '', second = first] = members.map(({ url }) => url);
  const examples: Example[] = demo
    ? demoExamples(first, second)
    : [
        [`curl -d 5 ${first}/counter/apples; echo`, 'add 5 and print the new value'],
        [`curl ${second}/counter/apples/consistent_value; echo`, 'read it (linearizable)'],
        [`redis-cli -u ${members[0]?.redisUrl} incr apples`, 'the same counter over the Redis protocol'],
        [`curl -d 1 '${first}/counter/logins?limit=3/1m'; echo`, 'a limit: the fourth call is rejected'],
        ...(await planExamples(first, policies)),
      ];
  if (members.length > 2)
    examples.push([`kill -9 ${members.at(-1)?.process.pid}`, 'kill one node; the others keep serving']);
  const start = process.env.npm_lifecycle_event === 'start' ? 'npm start --' : 'quorate cluster';
  return [
    '',
    `Quorate: ${members.length} ${members.length === 1 ? 'node' : 'nodes'}, ready.`,
    `${PITCH}.`,
    '',
    ...members.map(
      ({ id, url, redisUrl, grpcAddress, process: { pid } }) =>
        `  node ${id}  ${url}  ${redisUrl}${grpcAddress === null ? '' : `  gRPC ${grpcAddress}`}  (pid ${pid})`,
    ),
    data === undefined
      ? `  The data is temporary.${demo ? '' : ' Use --data DIR to keep it.'}`
      : `  The data is in ${data}.`,
    ...(policies === undefined
      ? []
      : [`  The policies are in ${policies}, which is reloaded when it changes.`]),
    ...(trace === undefined ? [] : [`  The traces are in ${trace}, one file per node.`]),
    `  Dashboard: ${first}/`,
    '',
    'Try:',
    table(examples.map(([command, comment]) => ['', command, `# ${comment}`])),
    '',
    demo
      ? 'Globex, Hooli, Initech, Umbrella and Wonka are being rejected. The dashboard shows why, and what to do about it.'
      : `For a demo with sample customers, plans, credits and traffic, run: ${start} --demo`,
    'Press Ctrl-C to stop the cluster.',
    '',
  ].join('\n');
}

function demoExamples(first: string, second: string): Example[] {
  return [
    [`curl -d 1 ${first}/counter/api:globex`, 'rejected: the free plan is used up'],
    [`curl -X PUT -d '{"plan": "pro"}' ${second}/counter/api:globex/plan`, 'upgrade Globex'],
    [`curl -X PUT -d 5000000 ${first}/counter/llm:hooli/credits/pi_1; echo`, 'grant Hooli credits'],
  ];
}

/** Uses the first policy that has a choice of plans, and a prefix that needs no escaping. */
async function planExamples(url: string, file: string | undefined): Promise<Example[]> {
  // The file may have been broken since the nodes read it.
  const loaded = file === undefined ? null : await loadPolicies(file).catch(() => null);
  const policy = loaded?.policies.all.find(
    ({ prefix, pattern, plans }) => pattern === undefined && plans.size > 1 && /^[\w:.-]*$/.test(prefix),
  );
  if (policy === undefined) return [];
  const plan = [...policy.plans.keys()].find((name) => name !== policy.defaultPlan);
  const customer = `${url}/counter/${policy.prefix}acme`;
  return [
    [`curl -X PUT -d '{"plan": "${plan}"}' ${customer}/plan`, 'give a customer a plan'],
    [`curl -d 1 ${customer}; echo`, 'count a call against that plan'],
  ];
}
