/** Whatever a proxy does to a response, no client takes a part of it for the whole. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { usage } from '../../src/app/cli/usage.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing } from '../needs.ts';
import { ask, serve } from '../protocols/http/harness.ts';
import { invoicesIn, JOB, runJob } from './job.ts';

const FEBRUARY = Date.UTC(2027, 1, 1);
const ENDED = '2027-01-01..2027-02-01';
/** The second name would end a report early if it could pass for the trailer. */
const NAMES = ['api:a', 'api:b\n{"rows":1}\n', 'api:ü'];

interface Front {
  /** Changes the body of a report or a list. */
  readonly damage?: (lines: string[]) => string[];
}

/** Serves three customers' usage, and frames every response anew, as a proxy does. */
async function start(t: ExecutionContext, { damage = (lines) => lines }: Front) {
  const clock = { now: FEBRUARY - 1 };
  const { port, service } = await serve(t, { clock });
  service.policies = parsePolicies(
    'policies: { api: { prefix: "api:", expire: never, limit: 9/month, history: 1 } }',
  );
  for (const name of NAMES) await ask(port, 'POST', `/counter/${encodeURIComponent(name)}`, { body: '5' });
  clock.now += 3_600_000;
  const front = createServer(async (request, response) => {
    const [url = '', accept = '*/*'] = [request.url, request.headers.accept];
    const reply = await ask(port, 'GET', url, { headers: { accept } });
    const { text } = reply;
    const isDamaged = reply.status === 200 && /^\/(usage|counters)/.test(url);
    response.writeHead(reply.status, { 'Content-Type': reply.headers['content-type'] });
    response.end(isDamaged ? damage(text.split(/(?<=\n)/)).join('') : text);
  });
  await once(front.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => front.close().closeAllConnections());
  return `http://127.0.0.1:${(front.address() as AddressInfo).port}`;
}

/** The number of customers that each client reports, or null where it fails. */
async function customersSeen(t: ExecutionContext, url: string, isWhole: boolean): Promise<(number | null)[]> {
  const directory = await temporaryDirectory(t);
  const cli = async (format: string) => {
    // With a file, the command would keep retrying.
    const output = isWhole ? join(directory, format) : '/dev/null';
    await usage(undefined, { node: [url], ended: ENDED, format, output });
    const text = await readFile(output, 'utf8');
    t.notRegex(text, /sha256/);
    return text.match(/api:/g)?.length ?? 0;
  };
  const client = async () =>
    (
      await Array.fromAsync(
        new Quorate({ nodes: [url], timeout: isWhole ? 60_000 : 1_000 }).usageReport({ ended: ENDED }),
      )
    ).length;
  const job = async () => {
    const database = join(await temporaryDirectory(t), 'invoices.db');
    const { code } = await runJob({ database, url, plans: ['default'], until: FEBRUARY });
    return code === 75 && invoicesIn(database).length === 0 ? null : invoicesIn(database).length;
  };
  const runs = [cli('csv'), cli('ndjson'), client(), job()];
  return Promise.all(runs.map((run) => (isWhole ? run : run.catch(() => null))));
}

const CASES: Record<string, readonly [Front, number | null]> = {
  'a whole report is accepted': [{}, 3],
  'an empty body is rejected': [{ damage: () => [] }, null],
  'a report that ends after a row is rejected': [{ damage: (lines) => lines.slice(0, 2) }, null],
  'a report that ends inside its trailer is rejected': [
    { damage: (lines) => [lines.join('').slice(0, -3)] },
    null,
  ],
  'a report that lacks a row is rejected': [{ damage: (lines) => lines.toSpliced(1, 1) }, null],
};

for (const [title, [front, expected]] of Object.entries(CASES))
  needing(JOB, test)(title, async (t) => {
    t.deepEqual(
      new Set(await customersSeen(t, await start(t, front), expected !== null)),
      new Set([expected]),
    );
  });

needing(JOB, test)('a page of a list that is cut off is rejected', async (t) => {
  const nodes = [await start(t, { damage: (lines) => lines.slice(0, -1) })];
  await t.throwsAsync(Array.fromAsync(new Quorate({ nodes }).list()), { code: 'bad-response' });
});
