/**
 * Runs the Redis scripts of Kong and APISIX with the arguments that their plugins pass. The scripts are read from a Git
 * repository of each project. The gateways themselves don't run.
 */
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { promisify } from 'node:util';
import { type Start, WINDOW_SECONDS } from './checks.ts';
import type { Library } from './library.ts';
import { type Connection, nodeRedis } from './npm.ts';

export const KONG = { url: 'https://github.com/Kong/kong', tag: '3.9.3' };
export const APISIX = { url: 'https://github.com/apache/apisix', tag: '3.18.0' };

const WINDOW = String(WINDOW_SECONDS);

/** The long string literals in a Lua file that call Redis. */
async function scriptsIn(repository: string, tag: string, path: string): Promise<string[]> {
  const { stdout } = await promisify(execFile)('git', ['-C', repository, 'show', `${tag}:${path}`]);
  const literals = [...stdout.matchAll(/\[(=*)\[(.*?)\]\1\]/gs)].map(([, , text = '']) => text);
  return literals.filter((text) => text.includes('redis.call'));
}

type Send = Connection['send'];

/** Like the gateways' own client, node-redis doesn't resend a command. */
function gateway(request: (send: Send, key: string, limit: number) => Promise<boolean>): Start {
  return async (port, limit) => {
    const { send, close } = await nodeRedis(port);
    return { request: (key) => request(send, key, limit), close };
  };
}

export async function kong(repository: string): Promise<Library[]> {
  const path = 'kong/plugins/rate-limiting/policies/init.lua';
  const [sync = '', usage = ''] = await scriptsIn(repository, KONG.tag, path);
  const start = gateway(
    async (send, key, limit) => Number(await send('EVAL', usage, '1', key, WINDOW)) < limit,
  );
  /** With `sync_rate`, Kong counts locally and adds the counts in a pipeline. */
  async function otherCalls(port: number, key: string): Promise<void> {
    const { send, close } = await nodeRedis(port);
    const expiry = Math.floor(Date.now() / 1_000) + WINDOW_SECONDS;
    const add = (amount: number, at: number) => send('EVAL', sync, '1', key, `${amount}`, `${at}`);
    const sent = [
      add(5, expiry),
      add(2, expiry + 1),
      send('EVAL', usage, '1', key, WINDOW),
      send('EXPIRETIME', key),
    ];
    const replies = JSON.stringify(await Promise.all(sent).finally(close));
    if (replies !== JSON.stringify([null, null, 7, expiry]))
      throw new Error(`unexpected replies: ${replies}`);
  }
  return [{ name: `Kong ${KONG.tag} rate-limiting`, expected: 'works', start, otherCalls }];
}

/** APISIX tries the hash first. */
function evaluate(send: Send, script: string, key: string, ...args: (string | number)[]): Promise<unknown[]> {
  const rest = ['1', key, ...args.map(String)];
  return send('EVALSHA', hash('sha1', script), ...rest).catch((error: Error) =>
    error.message.startsWith('NOSCRIPT') ? send('EVAL', script, ...rest) : Promise.reject(error),
  ) as Promise<unknown[]>;
}

export async function apisix(repository: string): Promise<Library[]> {
  const read = (path: string) => scriptsIn(repository, APISIX.tag, `apisix/plugins/${path}.lua`);
  const [fixed = ''] = await read('limit-count/util');
  const [, sliding = ''] = await read('limit-count/sliding-window/store/redis');
  const [leaky = ''] = await read('limit-req/util');
  const [connections = ''] = await read('limit-conn/util');
  const library = (
    plugin: string,
    expected: Library['expected'],
    request: Parameters<typeof gateway>[0],
  ) => ({
    name: `APISIX ${APISIX.tag} ${plugin}`,
    expected,
    start: gateway(request),
  });
  return [
    library('limit-count', 'works', async (send, key, limit) => {
      const [count] = await evaluate(send, fixed, key, limit, WINDOW, 1);
      return Number(count) <= limit;
    }),
    library('limit-count, sliding window', 'works', async (send, key, limit) => {
      const last = Number(await send('GET', `${key}:previous`));
      const [accepted] = await evaluate(
        send,
        sliding,
        key,
        1,
        limit,
        WINDOW,
        1_799.5,
        2 * WINDOW_SECONDS,
        last,
      );
      return accepted === 1;
    }),
    library('limit-req', 'reports errors', async (send, key, limit) => {
      const [accepted] = await evaluate(send, leaky, key, 1, 1_000 * (limit - 1), Date.now(), WINDOW);
      return accepted === 1;
    }),
    library('limit-conn', 'reports errors', async (send, key, limit) => {
      const [accepted] = await evaluate(send, connections, key, limit, WINDOW, 0, crypto.randomUUID());
      return accepted === 1;
    }),
  ];
}
