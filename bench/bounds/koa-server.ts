/** The baseline for HTTP: a Koa server that returns a constant. It sends its port to the parent process. */
import type { AddressInfo } from 'node:net';
import Koa from 'koa';
import { KEEP_ALIVE_MS } from '../../src/limits.ts';

const app = new Koa();
app.use(async (ctx) => {
  for await (const _ of ctx.req);
  ctx.body = '5';
});
const server = app.listen(0, '127.0.0.1', () => {
  process.send?.((server.address() as AddressInfo).port);
});
// The same keep-alive time as the nodes, so that clients keep their connections between rounds.
server.keepAliveTimeout = KEEP_ALIVE_MS;
process.on('disconnect', () => process.exit());
