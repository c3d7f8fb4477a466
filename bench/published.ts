/** The steps of the published run. Each is a command line of `npm run bench`. */
import { PREVIOUS_RELEASE } from '../spec/check-out.ts';

/** The run is stopped after this long. A test keeps its planned duration within 80% of it. */
export const BUDGET_SECONDS = 3_600;

const AGAINST = `--against ${PREVIOUS_RELEASE}`;
const tail = (options: string, ...rows: string[]) => `tail --burn-in 15 ${options} --rows ${rows.join(',')}`;
/** A, B, C, B, A: a machine that speeds up or slows down during the step favors no row. */
const mirrored = (...rows: string[]) => [...rows, ...rows.toReversed().slice(1)];
const table = (names: string) => `${names} --burn-in 12 --warm-up 0.5`;

/** By the section of docs/performance.md that cites them. A row brings its baseline, and no other row is measured. */
export const STEPS: Readonly<Record<string, readonly string[]>> = {
  'writes under a policy': [
    tail(`--rate 3000 ${AGAINST}`, ...mirrored('policy:30', 'policy-against:30', 'policy-quickack:15')),
    tail('--rate 6000', ...mirrored('policy:20', 'policy-quickack:15'), 'policy@max:12'),
  ],
  'small nodes': [tail('--cpus 0.5 --burn-in 60', 'policy@max:12'), tail('--cpus 1', 'policy@max:12')],
  'the JavaScript client': [table(`client-many client-hot ${AGAINST} --pairs 1 --seconds 4`)],
  overload: ['reconnects'],
  'tail latency': [
    tail('--rate 6000', 'new:20', 'valkey-quickack:15', 'existing:10'),
    tail(
      `--rate 3000 ${AGAINST}`,
      ...mirrored('new:20', 'new-against:20'),
      'script:15',
      'unkeyed:10',
      'keyed:15',
    ),
    tail('--rate 3000', 'full:10', 'full-ttl:10'),
  ],
  'three nodes': [
    table('at-leader at-follower throughput'),
    table(`plain bound ${AGAINST} --pairs 2 --seconds 3`),
  ],
  'policies and usage history': [table('policy history --seconds 6'), table('usage --seconds 8')],
  gateways: [table('grpc'), 'recipes --brief --seconds 8'],
  'large key spaces': [table('keyspace')],
  'short-lived counters': ['churn --seconds 40'],
  'bounds, tokens, TLS, keys, holds and all-or-nothing requests': [
    table('bound batch key hold all-or-nothing dashboard token tls --seconds 4'),
    table('entries'),
  ],
  'Lua scripts': [table('scripts')],
  'a new node, failover, cluster size and stored counters': [
    'join --seconds 4',
    'failover',
    table('scale'),
    'capacity',
  ],
};

/** Shortens a step so far that it only shows whether it works. Of two options with the same name, the last one counts. */
export function smoke(step: string): string {
  const short = step.replaceAll(/(@\w+)?:\d+/g, (_, rate) => `${rate === '@max' ? rate : '@500'}:1`);
  return `${short} --seconds 1 --burn-in 1 --warm-up 0.2 --limit 1000 --rate 20 --pairs 1 --brief`;
}
