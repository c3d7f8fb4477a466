import type { Address, ClusterTime } from '../../consensus/index.ts';
import type { ClockStatus } from '../../service/api/service.ts';
import type { ClusterNode } from './cluster-node.ts';

/** What the service uses of a `ClusterNode`. None of it involves sockets or timers, so tests can supply it. */
export interface ServedNode
  extends Pick<ClusterNode, 'id' | 'core' | 'membership' | 'addressOf' | 'tick' | 'announceStop'>,
    Pick<
      ClusterNode,
      'failure' | 'readiness' | 'report' | 'admissionWarnings' | 'isConnecting' | 'reportOverload'
    > {
  readonly repairReason?: ClusterNode['repairReason'];
  readonly links: Pick<ClusterNode['links'], 'requestPeer'>;
  readonly clusterClock: ClusterTime & ClockStatus;
  readonly bootstrap: Pick<ClusterNode['bootstrap'], 'configure' | 'inactiveReason'>;
  readonly admission: {
    readonly rejection: ClusterNode['admission']['rejection'];
    readonly claims: { readonly claimant: Address | null };
  };
}
