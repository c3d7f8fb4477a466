/** What the Compose and Kubernetes checks have in common: real clients of all three ports. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { eventually } from '../../testbed/cluster/processes.ts';
import { execute, root } from './runtime.ts';

/** The daily limit of the policy `example` in both deployments. */
export const EXAMPLE_LIMIT = 100;

export interface Target {
  readonly host: string;
  readonly ports: Readonly<Record<'http' | 'redis' | 'grpc', number>>;
  /** The path of the CA certificate. Without it, the clients use plaintext. */
  readonly ca?: string;
  readonly token?: string;
}

export function until(what: string, holds: () => boolean | Promise<boolean>): Promise<unknown> {
  return eventually(what, async () => ((await holds()) ? true : null), 180_000);
}

/** Waits until `location` has a backup from after this call, and returns its cluster's ID and its time. */
export function backedUp(
  location: string,
  environment: object,
): Promise<{ readonly id: string; readonly to: string }> {
  // A file's time is read just after its snapshot was taken.
  const since = Date.now() + 1_000;
  const env = { ...process.env, ...environment };
  const latest = async () => {
    const { stdout } = await execute('quorate', ['backups', location, '--verify', '--json'], { env });
    return JSON.parse(stdout).clusters.find(({ to }: { to: string }) => Date.parse(to) > since) ?? null;
  };
  return eventually(`${location} has a new backup`, () => latest().catch(() => null), 180_000);
}

/** Runs the example commands in the header of a file in deploy/ that match `wanted`. */
export async function runHeader(file: string, wanted: RegExp, cwd: string): Promise<void> {
  const text = readFileSync(join(root, 'deploy', file), 'utf8').replaceAll('\\\n#', '');
  const commands = text.match(/(?<=^# {5}).*/gm)?.filter((command) => wanted.test(command)) ?? [];
  await execute('bash', ['-eo', 'pipefail', '-c', commands.join('\n')], { cwd });
}

const bearer = (token?: string) => (token ? ['-H', `Authorization: Bearer ${token}`] : []);

export async function curl(
  { host, ports, ca, token }: Target,
  path: string,
  ...args: string[]
): Promise<string> {
  const url = `${ca ? 'https' : 'http'}://${host}:${ports.http}${path}`;
  const options = [...(ca ? ['--cacert', ca] : []), ...bearer(token), ...args];
  return (await execute('curl', ['-fsS', '--max-time', '30', ...options, url])).stdout;
}

async function incr({ host, ports, ca, token }: Target, name: string): Promise<number> {
  const redis = new Redis(ports.redis, host, {
    ...(ca && { tls: { ca: readFileSync(ca) } }),
    ...(token && { password: token }),
    retryStrategy: () => null,
  }).on('error', () => {});
  return redis.incr(name).finally(() => redis.disconnect());
}

async function shouldRateLimit({ host, ports, ca, token }: Target, user: string): Promise<string> {
  // Our .proto declares these as bytes, which are Base64 in JSON.
  const entries = [{ key: btoa('user'), value: btoa(user) }];
  const { stdout } = await execute('grpcurl', [
    ...(ca ? ['-cacert', ca] : ['-plaintext']),
    ...bearer(token),
    ...['-import-path', join(root, 'src/protocols/grpc'), '-proto', 'rate-limit.proto'],
    ...['-d', JSON.stringify({ domain: btoa('example'), descriptors: [{ entries }] })],
    `${host}:${ports.grpc}`,
    'envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit',
  ]);
  return JSON.parse(stdout).overallCode;
}

/** Waits until the policy `example` has this limit, and uses it up through all three ports together. */
export async function checkLimit(target: Target, limit: number): Promise<void> {
  const user = crypto.randomUUID();
  const name = `example/user=${user}`;
  const path = `/counter/${encodeURIComponent(name)}`;
  await until(`${target.host} has the limit ${limit}`, async () =>
    (await curl(target, `${path}/plan`)).includes(`"${limit}/day"`),
  );
  assert.equal(await curl(target, path, '-d', `${limit - 2}`), `${limit - 2}`);
  assert.equal(await incr(target, name), limit - 1);
  assert.equal(await shouldRateLimit(target, user), 'OK');
  assert.equal(await shouldRateLimit(target, user), 'OVER_LIMIT');
  await assert.rejects(incr(target, name), /OVERLIMIT/);
}

/** Checks that no port serves this client. */
export async function checkRejected(target: Target): Promise<void> {
  await assert.rejects(curl(target, '/counter/apples', '-d', '1'));
  await assert.rejects(incr(target, 'apples'));
  await assert.rejects(shouldRateLimit(target, 'alice'));
}
