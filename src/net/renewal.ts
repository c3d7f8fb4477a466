/** Reloads the credentials of a running node when their files change. */
import { EXPIRES_SOON, LOOK_AT_CREDENTIALS_EVERY_MS, WARN_AGAIN_AFTER_MS } from '../limits.ts';
import { type Contents, type CredentialFiles, checkCredentials, readCredentials } from './credentials.ts';
import { Security, type SecurityLog } from './security.ts';
import { Seldom } from './seldom.ts';

export interface RenewalOptions {
  readonly files: CredentialFiles;
  readonly acceptsUnsecured: boolean;
  readonly log: SecurityLog;
}

export class Renewal {
  readonly security: Security;
  readonly #options: RenewalOptions;
  /** The contents of the files that are in use. */
  #taken: string;
  #problem: string | null = null;
  readonly #warnings = new Seldom(WARN_AGAIN_AFTER_MS);

  private constructor(options: RenewalOptions, contents: Contents) {
    this.#options = options;
    this.#taken = JSON.stringify(contents);
    this.security = new Security(checkCredentials(contents), options);
    this.#warnOfExpiry();
  }

  /** Rejects with an error for the operator if a file is missing or wrong. */
  static async begin(options: RenewalOptions): Promise<Renewal> {
    const { files } = options;
    if (files.tlsCa !== undefined && files.tlsCert === undefined)
      throw new Error('--tls-ca needs --tls-cert and --tls-key: the other nodes want a certificate, too');
    const renewal = new Renewal(options, await readCredentials(files));
    if (renewal.security.isOn && options.acceptsUnsecured)
      options.log('warn', 'not secured yet', {
        advice: 'When all nodes have TLS or the secret, start without --unsecured.',
      });
    // Events of the file system would not do: Kubernetes exchanges a link to a directory above the files.
    if (renewal.security.isOn) setInterval(() => renewal.look(), LOOK_AT_CREDENTIALS_EVERY_MS).unref();
    return renewal;
  }

  /** Reads the files, and uses their contents if they are valid. */
  async look(): Promise<void> {
    const { files, log } = this.#options;
    try {
      const contents = await readCredentials(files);
      const text = JSON.stringify(contents);
      if (text !== this.#taken) {
        this.security.credentials = checkCredentials(contents);
        this.#taken = text;
        log('info', 'credentials exchanged', {});
      }
      this.#problem = null;
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      // Two files are never replaced at the same moment: a mismatch now may be gone at the next check.
      if (reason === this.#problem && this.#warnings.isDue(reason))
        log('warn', 'credentials not exchanged', {
          reason,
          advice: 'The node goes on with the former ones. Correct the files before it is started again.',
        });
      this.#problem = reason;
    }
    this.#warnOfExpiry();
  }

  #warnOfExpiry(): void {
    for (const { file, certificate } of this.security.credentials.certificates) {
      const [from, until] = [certificate.validFromDate, certificate.validToDate];
      const isSoon = until.getTime() - Date.now() < EXPIRES_SOON * (until.getTime() - from.getTime());
      if (!isSoon || !this.#warnings.isDue(`${file} ${certificate.fingerprint256}`)) continue;
      const advice =
        'Nodes and clients refuse it from then on. Replace the file; the node needs no restart. ' +
        'For a node: quorate certs --renew ADDRESS';
      this.#options.log('warn', 'certificate expires', { file, until: until.toISOString(), advice });
    }
  }
}
