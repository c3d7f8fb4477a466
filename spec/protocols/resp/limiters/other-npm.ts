/** Popular rate limiters from npm that CI doesn't install, because they need more than one integer. */
import { createRequire } from 'node:module';
import { promisify } from 'node:util';
import type { Redis } from 'ioredis';
import type { Library, Verdict } from './library.ts';
import { WINDOW_MS } from './npm.ts';

const VERSIONS = {
  '@nest-lab/throttler-storage-redis': '1.2.0',
  '@upstash/ratelimit': '2.2.3',
  'async-ratelimiter': '1.6.10',
  bottleneck: '2.19.5',
  'express-limiter': '1.6.1',
  'koa-ratelimit': '6.0.0',
  ratelimiter: '3.4.1',
  'rolling-rate-limiter': '0.4.2',
};

const PEERS = [
  '@nestjs/common@12.7.2',
  '@nestjs/core@12.7.0',
  '@nestjs/throttler@6.8.0',
  '@upstash/redis@1.41.1',
  'ioredis@6.2.0',
  'reflect-metadata@0.2.2',
  'rxjs@7.8.2',
];

export const NPM_PACKAGES = [...Object.entries(VERSIONS).map((entry) => entry.join('@')), ...PEERS];

/** `exports` is what the package exports, which has no types here. */
type Request = (exports: ReturnType<NodeJS.Require>, db: Redis, max: number, id: string) => Promise<boolean>;

const LIBRARIES: Readonly<Record<keyof typeof VERSIONS, readonly [Verdict, Request]>> = {
  '@nest-lab/throttler-storage-redis': [
    'reports errors',
    async ({ ThrottlerStorageRedisService }, db, max, id) =>
      !(await new ThrottlerStorageRedisService(db).increment(id, WINDOW_MS, max, WINDOW_MS, 'default'))
        .isBlocked,
  ],
  '@upstash/ratelimit': [
    'reports errors',
    async ({ Ratelimit }, db, max, id) => {
      // Upstash's own client speaks only its REST API.
      const via = (command: string) => (script: string, keys: string[], args: string[]) =>
        db.call(command, script, keys.length, ...keys, ...args);
      const redis = { eval: via('EVAL'), evalsha: via('EVALSHA') };
      const limiter = Ratelimit.slidingWindow(max, `${WINDOW_MS} ms`);
      return (await new Ratelimit({ redis, limiter }).limit(id)).success;
    },
  ],
  'async-ratelimiter': [
    'reports errors',
    async (Limiter, db, max, id) =>
      (await new Limiter({ db, max, duration: WINDOW_MS }).get({ id })).remaining > 0,
  ],
  bottleneck: [
    'reports errors',
    async (Bottleneck, client, reservoir, id) => {
      const connection = new Bottleneck.IORedisConnection({ client });
      const limiter = new Bottleneck({ id, connection, reservoir }).on('error', () => {});
      // A job that is over the limit would wait instead of being rejected.
      return (await limiter.incrementReservoir(-1)) >= 0;
    },
  ],
  'express-limiter': [
    'limits nothing',
    (limiter, db, total, path) =>
      new Promise((resolve) => {
        const options = {
          lookup: [],
          total,
          expire: WINDOW_MS,
          skipHeaders: true,
          onRateLimited: () => resolve(false),
        };
        limiter(null, db)(options)({ path, method: 'GET' }, null, () => resolve(true));
      }),
  ],
  'koa-ratelimit': [
    'reports errors',
    async (ratelimit, db, max, id) => {
      const context = { status: 200, set() {}, state: {} };
      await ratelimit({ driver: 'redis', db, max, duration: WINDOW_MS, id: () => id })(
        context,
        async () => {},
      );
      return context.status === 200;
    },
  ],
  ratelimiter: [
    'reports errors',
    async (Limiter, db, max, id) => {
      const limiter = new Limiter({ db, max, id, duration: WINDOW_MS });
      return (await promisify(limiter.get).call(limiter)).remaining > 0;
    },
  ],
  'rolling-rate-limiter': [
    'reports errors',
    async ({ IORedisRateLimiter }, client, maxInInterval, id) =>
      !(await new IORedisRateLimiter({
        client,
        namespace: 'rolling',
        interval: WINDOW_MS,
        maxInInterval,
      }).limit(id)),
  ],
};

/** `directory` is where `NPM_PACKAGES` are installed. */
export function otherNpm(directory: string): Library[] {
  const require = createRequire(`${directory}/`);
  return Object.entries(LIBRARIES).map(([name, [expected, request]]) => ({
    name: `${name} ${VERSIONS[name as keyof typeof VERSIONS]}`,
    expected,
    // Only Upstash knows the flag allow-key-locking in its scripts' shebang.
    failsOnRedis: name === '@upstash/ratelimit',
    async start(port, limit) {
      const db: Redis = new (require('ioredis').Redis)(port, '127.0.0.1').setMaxListeners(0);
      return { request: (key) => request(require(name), db, limit, key), close: () => db.disconnect() };
    },
  }));
}
