/** The servers' CPU per request, by HTTP route. */
import { alternate } from '../load/alternate.ts';
import { type Code, otherCode, THIS_CODE } from '../load/code.ts';
import { CLIENTS } from '../load/key-space.ts';
import { type Merged, merge, ratioOf, serverCpu } from '../load/measured.ts';
import {
  batch,
  freshKey,
  holdAndCommit,
  type Kind,
  MAX,
  plain,
  Requests,
  threeNames,
} from '../load/requests.ts';
import type { Report } from '../report/report.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

const COUNTERS = 100;
const ROUNDS = 12;
/** Two starts of the same code can differ by more than the target allows, so a single pair means little. */
const PAIRS = 4;
const LIMIT = `${MAX}/1d`;

function post(name: string, query: string, body = '1'): Kind {
  return { name, size: 1, send: (client, [counter]) => client.post(`/counter/${counter}${query}`, body) };
}

function read(route: string): Kind {
  return {
    name: route,
    size: 1,
    isRead: true,
    send: (client, [counter]) => client.get(`/counter/${counter}/${route}`),
  };
}

/** Each counter has an end user of its own, so the headers change from one request to the next. */
function check(name: string, policy: string, headers: readonly string[] = []): Kind {
  const fixed = [`Quorate-Limit: ${policy}`, ...headers].join('\r\n');
  return {
    name,
    size: 1,
    send: (client, [counter]) => client.get(`/gateway/${counter}`, `${fixed}\r\nX-Api-Key: ${counter}\r\n`),
  };
}

const limited = post('POST with a limit', `?limit=${LIMIT}`);

const CHECKS = [
  check('gateway', `limit=${LIMIT}`),
  check('gateway with a key', `limit=${LIMIT}&key=X-Api-Key`),
  check("gateway with a key and a browser's headers", `limit=${LIMIT}&key=X-Api-Key`, [
    'User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0',
    'Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8',
    'Accept-Language: en-US,en;q=0.5',
    'Accept-Encoding: gzip, deflate, br, zstd',
    'Sec-Fetch-Site: same-origin',
    'X-Forwarded-For: 192.0.2.1',
    'X-Forwarded-Uri: /orders?page=2',
  ]),
];

const KINDS = [
  plain,
  limited,
  post('JSON with a limit', '', JSON.stringify({ amount: 1, limit: LIMIT })),
  freshKey,
  holdAndCommit,
  batch,
  threeNames,
  ...['value', 'consistent_value', 'details'].map(read),
];

/** Starts a cluster for each of `codes`, and alternates all loads between them. Returns the results by code, and then by kind. */
async function measure(
  [code, ...others]: readonly Code[],
  kinds: readonly Kind[],
  settings: Settings,
  report: Report,
  started: readonly (readonly Requests[])[] = [],
): Promise<Merged[][]> {
  const { nodes, seed, seconds, burnIn, warmUp } = settings;
  if (code === undefined) {
    const loads = kinds.flatMap((_, at) => started.flatMap((ofCode) => ofCode[at] ?? []));
    await alternate(loads, { seconds: burnIn / kinds.length, warmUp: 0, rounds: ROUNDS }, report.progress);
    const measured = await alternate(
      loads,
      { seconds, warmUp: warmUp / 25, rounds: ROUNDS },
      report.progress,
    );
    return started.map((_, which) => measured.filter((_, at) => at % started.length === which));
  }
  return withQuorate(settings, { nodes, durability: 'disk', program: code.program }, async (running) => {
    const loads = kinds.map(
      (kind) => new Requests({ name: kind.name, running, kind, counters: COUNTERS, seed }),
    );
    const measured = await measure(others, kinds, settings, report, [...started, loads]);
    for (const load of loads) await load.close();
    return measured;
  });
}

export const gateway: Bench = {
  name: 'gateway',
  description: 'CPU per request of /gateway/NAME vs. the same limit as a POST',
  seconds: 6,
  async run(settings, report) {
    const [measured = []] = await measure([THIS_CODE], [limited, ...CHECKS], settings, report);
    const baseline = measured[0] as Merged;
    report.measurement(limited.name, baseline, { clients: CLIENTS });
    for (const [at, { name }] of CHECKS.entries()) {
      const own = measured[at + 1] as Merged;
      report.measurement(name, own, { clients: CLIENTS });
      report.atMost(1.2, `CPU per request, ${name} vs. ${limited.name}`, ratioOf(serverCpu, own, baseline));
    }
  },
};

export const routes: Bench = {
  name: 'routes',
  description: `CPU per request of each kind of HTTP route vs. another commit, over ${PAIRS} pairs of fresh clusters`,
  seconds: 3,
  async run(settings, report) {
    const other = otherCode(settings.against ?? 'HEAD');
    const pairs: Merged[][][] = [];
    while (pairs.length < PAIRS) {
      pairs.push(await measure([THIS_CODE, other], KINDS, settings, report));
      pairs.push((await measure([other, THIS_CODE], KINDS, settings, report)).reverse());
    }
    for (const [at, { name }] of KINDS.entries()) {
      const of = (which: number) => merge(pairs.flatMap((pair) => pair[which]?.[at] ?? []));
      report.measurement(`${THIS_CODE.name}, ${name}`, of(0), { clients: CLIENTS });
      report.measurement(`${other.name}, ${name}`, of(1), { clients: CLIENTS });
      report.atMost(
        1.05,
        `CPU per request, ${name}: this code vs. ${other.name}`,
        ratioOf(serverCpu, of(0), of(1)),
      );
    }
  },
};
