/** The steps of the published run. Each is a command line of `npm run bench`. */
import { PREVIOUS_RELEASE } from '../spec/check-out.ts';
import { TABLE } from './table/rows.ts';

/** The run is stopped after this long. A test keeps its planned duration within 90% of it. */
export const BUDGET_SECONDS = 3_600;

/** The rows of the README's plot run longest. */
const HEADLINE = [
  'policy:90,policy-quickack:90',
  'policy@12000:30,policy-quickack@12000:30',
  'policy@max:20,policy-quickack@max:20',
];
/** `script` and `ttl60` always run at 3,000/s, and need a baseline at that rate. */
const LIMITER = [
  'new:45,valkey-quickack:30,existing:20',
  'new@3000:30,script:30,ttl60:70,unkeyed:20,keyed:30,full:20,full-ttl:20',
];
const TAIL = 'tail --rate 6000 --burn-in 17';

/** By the question that they answer. */
export const STEPS: Readonly<Record<string, readonly string[]>> = {
  'the write under a policy': [`${TAIL} --rows ${HEADLINE.join(',')}`],
  'the same on small nodes': [
    `${TAIL} --cpus 1 --rows policy:20,policy@max:20`,
    `${TAIL} --cpus 0.5 --rows policy@3000:20,policy@max:20`,
  ],
  "a rate limiter's load": [`${TAIL} --rows ${LIMITER.join(',')}`],
  'capacity, and the cost of each feature': Object.keys(TABLE).map(
    (group) => `${group} --burn-in 12 --warm-up 0.5`,
  ),
  'change since the previous release': [
    `policy --against ${PREVIOUS_RELEASE} --pairs 3 --seconds 4 --burn-in 9`,
  ],
  'memory and disk': ['capacity', 'churn --seconds 120'],
  failover: ['failover', 'recipes --brief'],
  'membership changes and reports': ['join --seconds 4', 'usage'],
};

/** Shortens a step so far that it only shows whether it works. Of two options with the same name, the last one counts. */
export function smoke(step: string): string {
  const short = step.replaceAll(/(@\w+)?:\d+/g, (_, rate) => `${rate === '@max' ? rate : '@500'}:1`);
  return `${short} --seconds 1 --burn-in 1 --warm-up 0.2 --limit 1000 --rate 20 --pairs 1 --brief`;
}
