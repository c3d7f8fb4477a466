import { defaultProvider } from '@aws-sdk/credential-provider-node';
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
  #provider: Provider;
  #request: Request;
  /** On the `performance.now()` clock. */
  #loadedAt = performance.now();

  constructor(connections: Connections) {
    this.#connections = connections;
    this.#provider = this.#newProvider();
  }

  /** For the client's option `credentials`. Their expiration makes the client ask again for each request. */
  readonly provide = async (request?: Request): Promise<Identity> => {
    this.#request = request;
    const isPermanent = this.identity?.expiration === undefined;
    if (isPermanent && performance.now() - this.#loadedAt > MAX_AGE_MS) await this.reload();
    this.identity = await this.#provider(request);
    return { ...this.identity, expiration: new Date() };
  };

  /** If that fails, as it does while a file is half written, the previous ones stay in use. */
  async reload(): Promise<void> {
    this.#loadedAt = performance.now();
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
