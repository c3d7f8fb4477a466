/** Validates a node's credentials at startup, and reloads them when their files change. */
import type { Clock } from '../clock.ts';
import type { Log } from '../observe/log.ts';
import { throttled } from '../observe/throttle.ts';
import { FileReloader } from '../runtime/file-reloader.ts';
import {
  type CredentialFiles,
  type Credentials,
  checkCredentials,
  type LoadedFiles,
  readCredentials,
} from './credentials.ts';
import { clientContext, handshakeFailure } from './handshake.ts';
import { Security, type SecurityOptions } from './security.ts';

/** How often the certificate, key and secret files are checked for changes. */
const CREDENTIALS_RELOAD_INTERVAL_MS = 5_000;
/** A node warns when this fraction of a certificate's lifetime remains. Renewal tools typically act at one third. */
const EXPIRY_WARNING_FRACTION = 0.2;
/** How often a warning about an expiring certificate or an invalid file is repeated. */
const CREDENTIALS_WARNING_INTERVAL_MS = 86_400_000;

export interface CredentialReloaderOptions extends SecurityOptions {
  readonly clock: Clock;
  readonly files: CredentialFiles;
  readonly log: Log;
}

/** The peers that reloaded credentials must keep working with. */
export interface CredentialPeers {
  /** The host name or IP address that peers dial to reach this node. Null if it has no peers. */
  host(): string | null;
  /** The addresses of the peers that accept a new connection made with `security`. Never rejects. */
  accepting(security: Security): Promise<readonly string[]>;
}

export class CredentialReloader extends FileReloader<LoadedFiles> {
  readonly security: Security;
  /** Set once the node knows its cluster. */
  peers: CredentialPeers = { host: () => null, accepting: async () => [] };
  readonly #options: CredentialReloaderOptions;
  readonly #throttledLog: Log;

  private constructor(options: CredentialReloaderOptions, contents: LoadedFiles, credentials: Credentials) {
    super(contents, options.clock);
    this.#options = options;
    this.#throttledLog = throttled(options.log, {
      intervalMs: CREDENTIALS_WARNING_INTERVAL_MS,
      by: ['reason', 'file', 'until'],
      clock: options.clock,
    });
    this.security = new Security(credentials, options);
    this.#warnIfExpiring();
  }

  /** Rejects with an error for the operator if a file is missing or invalid. */
  static async start(options: CredentialReloaderOptions): Promise<CredentialReloader> {
    const { files, clock } = options;
    if (files.tlsCa !== undefined && files.tlsCert === undefined)
      throw new Error(
        '--tls-ca requires --tls-cert and --tls-key: the other nodes need a certificate to verify',
      );
    const contents = await readCredentials(files);
    const reloader = new CredentialReloader(options, contents, await validated(contents, null, clock));
    if (reloader.security.isEnabled && options.acceptsUnsecured)
      options.log('warn', 'unsecured connections allowed', {
        advice: 'Restart without --unsecured once all nodes have TLS or the secret.',
      });
    if (reloader.security.isEnabled) reloader.poll(CREDENTIALS_RELOAD_INTERVAL_MS);
    return reloader;
  }

  override async reload(): Promise<void> {
    await super.reload();
    this.#warnIfExpiring();
  }

  protected read(): Promise<LoadedFiles> {
    return readCredentials(this.#options.files);
  }

  protected async apply(contents: LoadedFiles): Promise<void> {
    const credentials = await validated(contents, this.peers.host(), this.clock);
    await this.#assertPeersStillConnect(credentials);
    this.security.credentials = credentials;
    this.#options.log('info', 'credentials reloaded', {});
  }

  protected onFailure(reason: string, isRepeated: boolean): void {
    // A certificate and its key are never replaced at the same instant, so a mismatch may be gone by the next reload.
    if (!isRepeated) return;
    // Log the recovery even if the files go back to their previous contents.
    this.applied = null;
    const advice = 'The node keeps using the previous credentials. Fix the files before you restart it.';
    this.#throttledLog('warn', 'credentials reload failed', { reason, advice });
  }

  /**
   * Throws if `next` would break a connection that works now. Files that are consistent with each other can still
   * come from a CA that the peers don't trust, or drop the CA of the peers' certificates.
   */
  async #assertPeersStillConnect({ tls, ...next }: Credentials): Promise<void> {
    const current = this.security.credentials;
    if (tls === null || current.tls === null) return;
    if (JSON.stringify(tls.pem) === JSON.stringify(current.tls.pem)) return;
    // A secret changes on all nodes at once, so it can't be tested against the peers.
    const candidate = { ...next, tls, secret: current.secret };
    const { resolver, clock } = this.security;
    const before = await this.peers.accepting(new Security(current, { resolver, clock }));
    const after = await this.peers.accepting(new Security(candidate, { resolver, clock }));
    const lost = before.filter((peer) => !after.includes(peer));
    if (lost.length > 0) {
      const advice = 'add a new CA to --tls-ca on every node first, and remove the old CA last';
      throw new Error(`the new TLS files would break connections to ${lost.join(', ')}: ${advice}`);
    }
    // Without --tls-ca and a secret, peers verify this node against the CAs that Node.js trusts.
    if (tls.pem.ca !== undefined || current.secret !== null || before.length === 0) return;
    const failure = await handshakeFailure(tls, clientContext({}), null, clock);
    if (failure !== null) throw new Error(`the certificate in ${this.#options.files.tlsCert} ${failure}`);
  }

  #warnIfExpiring(): void {
    for (const { file, certificate } of this.security.credentials.certificates) {
      const [from, until] = [certificate.validFromDate, certificate.validToDate];
      const isSoon =
        until.getTime() - this.clock.wall() < EXPIRY_WARNING_FRACTION * (until.getTime() - from.getTime());
      if (!isSoon) continue;
      const advice =
        'Nodes and clients will reject it once it expires. Replace the file; no restart is needed. ' +
        'For a node certificate, run: quorate certs --renew ADDRESS';
      this.#throttledLog('warn', 'certificate expires', { file, until: until.toISOString(), advice });
    }
  }
}

/** Parses the files and verifies the certificate as a peer with the same files would. Rejects with the reason. */
async function validated(contents: LoadedFiles, host: string | null, clock: Clock): Promise<Credentials> {
  const credentials = checkCredentials(contents);
  const { tls, secret } = credentials;
  if (tls === null || contents.tlsCert === null) return credentials;
  // Without --tls-ca, the CA is known only to the clients. Trusting the chain itself still checks dates and usage.
  const client = tls.pem.ca === undefined ? clientContext({ ca: contents.tlsCert.text }) : tls.context;
  const peersCheckHost = tls.pem.ca !== undefined || secret === null;
  const failure = await handshakeFailure(tls, client, peersCheckHost ? host : null, clock);
  if (failure !== null) throw new Error(`the certificate in ${contents.tlsCert.file} ${failure}`);
  return credentials;
}
