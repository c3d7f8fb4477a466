/** Connects the parts that talk to their counterparts on other nodes to the links. */

import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import type { CredentialPeers } from '../../base/security/credential-reload.ts';
import type { Security } from '../../base/security/security.ts';
import { nodeEndpoint, peerTimeouts } from '../../consensus/index.ts';
import { createPeerClient, type Gauges, ID_PATH, type Links, type MeshOptions } from '../../consensus/io.ts';
import { COUNTER_MACHINE } from '../../counter/machine.ts';
import { ScriptCache } from '../../protocols/resp/scripts/cache.ts';
import { decodeScriptMessage, encodeScriptMessage } from '../../protocols/resp/scripts/peer-messages.ts';
import { PEER_MESSAGES } from '../../service/api/peer-messages.ts';
import type { Settings } from '../../service/settings.ts';
import type { Metrics } from '../../service/statistics/metrics.ts';
import { BillingExchange } from './billing-exchange.ts';
import { Departures } from './departures.ts';
import { Regions } from './regions.ts';
import type { Service } from './service.ts';

/** Even a node without `--redis` has one, so that scripts outlive the nodes that use them. */
export function createScriptCache(links: () => Links, metrics: Metrics, clock: Clock): ScriptCache {
  return new ScriptCache(
    {
      alive: () => links().alive(),
      isSlow: (peer) => links().mesh.isSlow(peer),
      farthest: () => links().mesh.farthest,
      send: (to, message) => links().sendApplicationMessage(to, encodeScriptMessage(message)),
    },
    metrics.scripts,
    clock,
  );
}

export function createExchanges(service: () => Service, directory: string, log: Log, clock: Clock) {
  return {
    billing: new BillingExchange(service, directory, log, clock),
    departures: new Departures(service),
    regions: new Regions(() => service().node.links),
  };
}

interface LinkParts {
  readonly security: Security;
  readonly scripts: ScriptCache;
  readonly metrics: Metrics;
  readonly throttledLog: Log;
}

/** The links carry the counter's commands, the messages between the script caches, what each node bills by, its request counts, who is far away, and who is stopping. */
export function linkOptionsOf(
  parts: LinkParts,
  { billing, departures, regions }: ReturnType<typeof createExchanges>,
  { peerTimeout }: Settings,
) {
  const { security, scripts, metrics, throttledLog } = parts;
  const application: MeshOptions['application'] = {
    linkUp(peer) {
      billing.linkUp(peer);
      departures.linkUp(peer);
      regions.linkUp(peer);
      scripts.linkUp(peer);
      metrics.clusterHistory.linkUp(peer);
    },
    receive(from, message) {
      if (message.kind === PEER_MESSAGES.billing) billing.receive(from, message);
      else if (message.kind === PEER_MESSAGES.requestCounts) metrics.clusterHistory.receive(from, message);
      else if (message.kind === PEER_MESSAGES.departure) departures.receive(from, message);
      else if (message.kind === PEER_MESSAGES.regions) regions.receive(from, message);
      else scripts.receive(from, decodeScriptMessage(message));
    },
  };
  const timeouts = peerTimeouts(peerTimeout);
  return { machine: COUNTER_MACHINE, application, timeouts, security, throttledLog, random: Math.random };
}

export function gaugesOf(service: () => Service, clock: Clock): Gauges {
  return {
    monotonic: () => clock.monotonic(),
    cpuTime() {
      const { user, system } = process.threadCpuUsage();
      return (user + system) / 1_000;
    },
    flushTime: () => service().node.core?.status.flushTime ?? 0,
    inboxAge: () => service().node.core?.status.inboxAge ?? 0,
  };
}

/** The other members, for testing reloaded TLS files against them. */
export function peersOf(service: Service): CredentialPeers {
  const others = () => service.configuration().actors.filter((address) => address !== service.self);
  return {
    host: () => (service.self === null || others().length === 0 ? null : nodeEndpoint(service.self).host),
    async accepting(security) {
      const { requestPeer } = createPeerClient(service.clock, security, service.node.links.mesh.timeouts);
      const peers = others();
      const answers = await Promise.all(peers.map((peer) => requestPeer(peer, ID_PATH)));
      return peers.filter((_, index) => answers[index]?.status === 200);
    },
  };
}
