import { defaultProvider } from '@aws-sdk/credential-provider-node';
import type { Clock } from '../../../../base/clock.ts';
import type { Connections } from './connections.ts';

/** Credentials that don't say when they expire, such as those in ~/.aws/credentials, are read again after this long. */
const MAX_AGE_MS = 10_000;

type Provider = ReturnType<typeof defaultProvider>;
type Request = Parameters<Provider>[0];
type Identity = Awaited<ReturnType<Provider>>;

/** The SDK's usual credentials. By itself, the SDK reads its files only once, so a rotated key would need a restart. */
export class AwsCredentials {
  /** The latest ones. */
  identity: Identity | undefined;
  readonly #connections: Connections;
  readonly #clock: Clock;
  #provider: Provider;
  #request: Request;
  /** On the monotonic clock. */
  #loadedAt: number;

  constructor(connections: Connections, clock: Clock) {
    this.#clock = clock;
    this.#loadedAt = clock.monotonic();
    this.#connections = connections;
    this.#provider = this.#newProvider();
  }

  /** For the client's option `credentials`. Their expiration makes the client ask again for each request. */
  readonly provide = async (request?: Request): Promise<Identity> => {
    this.#request = request;
    const isPermanent = this.identity?.expiration === undefined;
    if (isPermanent && this.#clock.monotonic() - this.#loadedAt > MAX_AGE_MS) await this.reload();
    this.identity = await this.#provider(request);
    return { ...this.identity, expiration: new Date(0) };
  };

  /** If that fails, as it does while a file is half written, the previous ones stay in use. */
  async reload(): Promise<void> {
    this.#loadedAt = this.#clock.monotonic();
    const provider = this.#newProvider();
    try {
      this.identity = await provider(this.#request);
      this.#provider = provider;
    } catch {}
  }

  /** A role's credentials come from AWS STS, which is behind the same proxy. */
  #newProvider(): Provider {
    return defaultProvider({ ignoreCache: true, clientConfig: { requestHandler: this.#connections } });
  }
}
