/** The steps of the published run. Each is a command line of `npm run bench`. */
import { PREVIOUS_RELEASE } from '../spec/check-out.ts';
import { TABLE } from './table/rows.ts';

/** The run is stopped after this long. A test keeps its planned duration within 90% of it. */
export const BUDGET_SECONDS = 3_600;

/** The rows of the README's plot run longest. `script` and `ttl60` always run at 3,000/s, and need a baseline at that rate. */
const TAIL = [
  'new:120,valkey-quickack:120,valkey:30,existing:30',
  'new@3000:45,script:45,ttl60:75,unkeyed:30,keyed:45,full:20,full-ttl:30',
];

/** By the question that they answer. */
export const STEPS: Readonly<Record<string, readonly string[]>> = {
  'latency under load': [`tail --rate 6000 --burn-in 20 --rows ${TAIL.join(',')}`],
  'capacity, and the cost of each feature': Object.keys(TABLE).map(
    (group) => `${group} --burn-in 12 --warm-up 0.5`,
  ),
  'change since the previous release': [
    `policy --against ${PREVIOUS_RELEASE} --pairs 4 --seconds 4 --burn-in 9`,
  ],
  'memory and disk': ['capacity', 'churn --seconds 120'],
  failover: ['failover', 'recipes --brief'],
  'membership changes and reports': ['join --seconds 4', 'usage'],
};

/** Shortens a step so far that it only shows whether it works. Of two options with the same name, the last one counts. */
export function smoke(step: string): string {
  const short = step.replaceAll(/(@\d+)?:\d+/g, '@100:1');
  return `${short} --seconds 1 --burn-in 1 --warm-up 0.2 --limit 1000 --rate 20 --pairs 1 --brief`;
}
