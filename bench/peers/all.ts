import { etcd } from './etcd.ts';
import { nats } from './nats.ts';
import type { Peer } from './peer.ts';
import { postgresql } from './postgresql.ts';
import { redisPeers } from './redis.ts';

export const peers: readonly Peer[] = [etcd, nats, postgresql, ...redisPeers];
