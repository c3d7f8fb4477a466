/** How requests reach the store. Unlike the AWS CLI, the SDK for JavaScript reads neither the proxy variables nor AWS_CA_BUNDLE. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';

/** By default, the SDK would wait forever for a server that has hung. */
const TIMEOUTS_MS = { connectionTimeout: 5_000, socketTimeout: 10_000 };

export type Connections = typeof TIMEOUTS_MS & { httpAgent?: HttpAgent; httpsAgent?: HttpsAgent };

/** The options of the SDK's request handler. Throws if a variable is invalid. */
export function connectionsFor(env: NodeJS.ProcessEnv): Connections {
  const variable = (name: string) => (env[name.toLowerCase()] || env[name] || '').trim();
  const proxyEnv = {
    HTTP_PROXY: proxyUrl(variable('HTTP_PROXY')),
    HTTPS_PROXY: proxyUrl(variable('HTTPS_PROXY')),
    // To the AWS CLI, a domain includes its subdomains. Node.js needs a leading dot for that.
    NO_PROXY: variable('NO_PROXY').replaceAll(/(?<=^|[\s,])[a-z\d][^\s,]*/gi, '$&,.$&'),
  };
  const ca = env.AWS_CA_BUNDLE ? certificatesIn(env.AWS_CA_BUNDLE) : undefined;
  // Only with its own agents does the SDK wait for "100 Continue", which saves sending a large body to the wrong region.
  if (!(ca || proxyEnv.HTTP_PROXY || proxyEnv.HTTPS_PROXY)) return TIMEOUTS_MS;
  // These must be instances. Given options, the SDK sends large bodies through an agent that lacks them.
  const options = { keepAlive: true, proxyEnv, timeout: TIMEOUTS_MS.socketTimeout };
  return {
    ...TIMEOUTS_MS,
    httpAgent: new HttpAgent(options),
    httpsAgent: new HttpsAgent({ ...options, ca }),
  };
}

/** The AWS CLI accepts `HOST:PORT`, which Node.js would ignore. */
function proxyUrl(value: string): string {
  return value === '' || value.includes('://') ? value : `http://${value}`;
}

function certificatesIn(path: string): string {
  try {
    const pem = readFileSync(path, 'utf8');
    // TLS would skip whatever it can't parse, and then blame the server's certificate.
    new X509Certificate(pem);
    return pem;
  } catch (cause) {
    throw new Error(`AWS_CA_BUNDLE must name a readable file of PEM certificates, but it is ${path}`, {
      cause,
    });
  }
}
