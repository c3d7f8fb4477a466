import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { nodeEndpoint, normalizeNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import type { Instance } from '../cluster/instance.ts';
import { addressesOf, type Membership } from '../cluster/membership.ts';
import { isLocalHost } from '../net/sockets.ts';
import type { ListenAddress, Settings } from '../settings.ts';
import type { LinkSettings } from '../transport/hello.ts';

type Identified =
  | { readonly type: 'self'; readonly self: Address }
  | { readonly type: 'unidentified'; readonly reason: string };

interface IdentityOptions {
  readonly advertise: Address | null;
  /** The address that the server is bound to, with its actual port. */
  readonly listen: ListenAddress;
  /** Requests each node's process nonce, and returns the addresses that respond with this process's own. */
  readonly findSelf: (nodes: readonly Address[]) => Promise<readonly Address[]>;
}

/** The IP addresses of a host name, best first. Empty if it doesn't resolve. */
type Resolve = (host: string) => Promise<readonly string[]>;

/**
 * Determines which of `nodes` is this node. It tries the advertised address, then the addresses of the local
 * interfaces, and finally sends a request to each node.
 */
export async function identify(nodes: readonly Address[], options: IdentityOptions): Promise<Identified> {
  const { advertise, listen, findSelf } = options;
  if (advertise !== null) {
    if (nodes.includes(advertise)) return { type: 'self', self: advertise };
    return { type: 'unidentified', reason: `the advertised address ${advertise} is not in the node list` };
  }
  const local = nodes.filter((node) => isHere(node, listen));
  const found = local.length > 0 ? local : await findSelf(nodes);
  const [self, ...others] = found;
  if (self === undefined) {
    const reason =
      `none of ${nodes.join(', ')} is this node, which listens on port ${listen.port}; ` +
      'correct the list, or start the node with --advertise';
    return { type: 'unidentified', reason };
  }
  if (others.length === 0) return { type: 'self', self };
  return { type: 'unidentified', reason: `${found.join(' and ')} are the same node; list only one of them` };
}

/** Whether `node` is an address of this machine, with the port that this node listens on. */
export function isHere(node: Address, listen: ListenAddress): boolean {
  const { host, port } = nodeEndpoint(node);
  if (port !== listen.port) return false;
  const isOnAll = listen.host === '::' || (listen.host === '0.0.0.0' && !host.includes(':'));
  if (!isOnAll) return host === listen.host;
  return isLocalHost(host);
}

/** Returns the current address of a configured node, which may have moved since its last run. */
export async function locate(
  membership: Membership,
  { advertise, listen, findSelf, resolve }: IdentityOptions & { readonly resolve: Resolve },
): Promise<Address> {
  if (advertise !== null) return advertise;
  // Keep a hostname even if it doesn't resolve to this machine yet, because DNS may lag behind.
  const own = nodeEndpoint(membership.address);
  if (isIP(own.host) === 0 && own.port === listen.port) return membership.address;
  // Behind port forwarding, the address is still valid although it isn't local.
  const found = await findSelf([membership.address]);
  if (found.length > 0) return membership.address;
  const peers = addressesOf(membership).filter((peer) => peer !== membership.address);
  // All lookups start at once, so that their timeouts don't add up.
  for (const route of peers.map((peer) => localAddressFor(peer, resolve))) {
    const host = await route;
    if (host !== null) return normalizeNode({ host, port: listen.port });
  }
  return membership.address;
}

/** The local source address for packets to `peer`, or null if there is no route. Nothing is actually sent. */
async function localAddressFor(peer: Address, resolve: Resolve): Promise<string | null> {
  const { host, port } = nodeEndpoint(peer);
  const [address] = isIP(host) === 0 ? await resolve(host) : [host];
  if (address === undefined) return null;
  const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(port, address);
    await once(socket, 'connect');
    return socket.address().address;
  } catch {
    return null;
  } finally {
    socket.close();
  }
}

/** The settings for this node's links: the contents of its handshake, and the addresses of its peers. */
export function linkSettingsOf(
  membership: Membership,
  instance: Instance,
  { redis }: Pick<Settings, 'redis'>,
): LinkSettings {
  const { self: id, address: self, initialAddress, cluster } = membership;
  const own = { self, id, initialAddress, nodes: addressesOf(membership), cluster, ...instance };
  if (redis === undefined || redis.port === 0) return own;
  const { host } = ['::', '0.0.0.0'].includes(redis.host) ? nodeEndpoint(self) : redis;
  return { ...own, redis: normalizeNode({ host, port: redis.port }) };
}
