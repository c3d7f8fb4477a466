import test, { type ExecutionContext } from 'ava';
import type { Link } from '../../../src/consensus/transport/link.ts';
import {
  type CloneReport,
  cloneReportSchema,
  QUERY_PATH,
} from '../../../src/consensus/transport/peer-routes.ts';
import { until } from '../../until.ts';
import { instanceAt, link, startNode, type TestNode } from './nodes.ts';
import { quiet } from './traffic.ts';

const REPORT: CloneReport = { known: null, other: 'running' };
const TIMEOUT_MS = 500;

function ask(from: TestNode, to: string) {
  const query = { type: 'cloneCheck', id: 'c', instance: instanceAt('c'), isLinked: false } as const;
  return from.links.query({ id: to, address: to }, query, cloneReportSchema, TIMEOUT_MS);
}

async function pair(t: ExecutionContext) {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  t.teardown(async () => void (await Promise.all([a.kill(), b.kill()])));
  await link(a, b);
  b.onQuery = async () => REPORT;
  const requests: unknown[] = [];
  b.server.on('request', ({ url }) => url === QUERY_PATH && requests.push(url));
  return { a, b, requests };
}

test('concurrent queries to a linked peer open no connection, and each gets its own reply', async (t) => {
  const { a, b, requests } = await pair(t);
  const replies: ((report: CloneReport) => void)[] = [];
  b.onQuery = () => new Promise((resolve) => replies.push(resolve));
  const results = Promise.all([ask(a, b.node), ask(a, b.node)]);
  await until(() => replies.length === 2);
  replies[1]?.({ ...REPORT, other: 'none' });
  replies[0]?.(REPORT);
  t.deepEqual(await results, [REPORT, { ...REPORT, other: 'none' }]);
  t.deepEqual(requests, []);
});

test('a query is repeated over HTTP if its link closes', async (t) => {
  const { a, b, requests } = await pair(t);
  (b.links.mesh.linkTo(a.node) as Link).sendMesh = () => false;
  const result = ask(a, b.node);
  a.links.drop(b.node, 'test');
  t.deepEqual(await result, REPORT);
  t.is(requests.length, 1);
});

test('a query is repeated over HTTP if the link brings no reply in time', async (t) => {
  const { a, b, requests } = await pair(t);
  (b.links.mesh.linkTo(a.node) as Link).sendMesh = () => false;
  const result = ask(a, b.node);
  a.clock.advance(TIMEOUT_MS - 1);
  await quiet();
  t.is(requests.length, 0);
  a.clock.advance(1);
  t.deepEqual(await result, REPORT);
  t.is(requests.length, 1);
});
