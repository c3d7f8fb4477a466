import assert from 'node:assert';
import { type QuorateOptions, Unknown } from '../../clients/js/src/quorate.ts';
import { failed, type Responder } from './scripted.ts';
import { later, scripted, sleep } from './timeline.ts';

/** A node that places every hold. During `world.fault`, it voids none, and its responses are replaced. */
export function forgetful(options: Partial<QuorateOptions> = {}) {
  const live = new Set<string>();
  const world = {
    fault: null as Responder | null,
    commitFault: null as Responder | null,
    latencyMs: 0,
    onPlace: () => {},
  };
  const client = scripted(
    async (one) => {
      const { fault, latencyMs } = world;
      if (latencyMs > 0) await sleep(latencyMs);
      const { pathname, searchParams } = new URL(one.url);
      const id = searchParams.get('hold');
      const parts: { name: string }[] = id === null ? [] : JSON.parse(one.body).counters;
      for (const { name } of parts) live.add(`/counter/${name}/holds/${id}`);
      if (one.method === 'PUT') live.add(pathname);
      if (one.method === 'PUT' || id !== null) world.onPlace();
      if (fault !== null) return fault(one);
      if (world.commitFault !== null && pathname.endsWith('/commit')) return world.commitFault(one);
      if (one.method === 'DELETE' || pathname.endsWith('/commit'))
        live.delete(pathname.replace('/commit', ''));
      const json = { value: '0', status: 'held', amount: '1', held: '1' };
      const counters = parts.map((part) => ({ ...json, ...part }));
      return Response.json({ ...json, counters }, { headers: { 'Counter-Outcome': 'counted' } });
    },
    { nodes: ['http://a'], timeout: 500, ...options },
  );
  const fail = () => {
    world.fault = failed('ECONNRESET');
  };
  const recover = () => {
    world.fault = null;
    return later(sleep(2_000));
  };
  const voids = () => client.sent.filter(({ method }) => method === 'DELETE');
  return { ...client, world, live, fail, recover, voids };
}

/** Leaves a hold in doubt, and returns the key of the error. */
export async function orphan({ quorate, fail }: ReturnType<typeof forgetful>): Promise<string> {
  fail();
  const error: unknown = await later(quorate.withHold('a', 1, {}, () => {}).catch((thrown) => thrown));
  assert(error instanceof Unknown && error.key !== null);
  await later(sleep(600));
  return error.key;
}
