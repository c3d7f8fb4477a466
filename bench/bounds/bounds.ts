import { type BurnIn, burnIn, serve } from '../load/burn-in.ts';
import type { Worker } from '../load/measured.ts';
import type { Durability } from '../load/quorate.ts';
import type { Progress } from '../report/progress.ts';
import { withResource } from '../resources.ts';
import { withFlush } from './flush.ts';
import { bareKoa } from './koa.ts';
import { withLink } from './link.ts';

/** Lower bounds for a single client's latency. Each worker performs one round trip or one flush. */
export interface Bounds {
  readonly flush: Worker;
  readonly http: Worker;
  readonly link: Worker;
}

/** Starts and warms up all three baselines. */
export function withBounds<T>(
  durability: Durability,
  settings: BurnIn,
  progress: Progress,
  use: (bounds: Bounds) => Promise<T>,
): Promise<T> {
  return withFlush(durability, (flush) =>
    withLink((link) =>
      withHttp(settings, progress, async (http) => {
        await serve({ name: 'link', workers: [link], pids: [] }, settings, progress);
        return use({ flush, link, http });
      }),
    ),
  );
}

/** Starts only the HTTP baseline. */
export function withHttp<T>(
  settings: BurnIn,
  progress: Progress,
  use: (http: Worker) => Promise<T>,
): Promise<T> {
  return withResource(
    bareKoa(1).start(''),
    (server) => server.stop(),
    async (server) => {
      await burnIn('a bare Koa server', server, settings, progress);
      const client = await server.connect(0);
      return use(() => client.add('one', 1)).finally(() => client.close());
    },
  );
}
