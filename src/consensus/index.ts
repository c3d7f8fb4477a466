/**
 * The front door: what the layers above may use of the core. They import only this file and io.ts.
 *
 * It loads no addon and no large package, because the command line and the worker threads import it too.
 */

// The core, its options and its groups of methods.

export type { LocalState } from './core/local-state.ts';
export type { CoreSnapshots } from './core/snapshots.ts';
export {
  Core,
  type CoreApi,
  type CoreHooks,
  type CoreOptions,
  type CoreStats,
  type RoundOptions,
} from './core.ts';

// The replies to requests.

export type { CoreReply, CounterReply, Done } from './batching/callers.ts';

// The contract of a state machine, and the parts of a state that the core owns.

export { type Ack, type Acks, NO_ACKS } from './register/acks.ts';
export type {
  Batching,
  Known,
  Outcome,
  Position,
  Queued,
  QueuedWithKey,
  Undecided,
} from './register/batching.ts';
export {
  type ClosedTime,
  type ClosedTimes,
  closedFor,
  currentOf,
  NOTHING_CLOSED,
} from './register/closed-time.ts';
export type { ApplyContext, StateMachine, StoredEntries } from './register/machine.ts';
export { compareNames, hashName, upperBound } from './register/name-order.ts';
export { asUuid, decodeNodeText, decodeUuid, encodeUuid, type NodeCodec } from './register/node-id.ts';
export { checkOwnBatch, type OriginEnvironment, type Pending } from './register/origin.ts';
export {
  bytesOf,
  decodeEntryId,
  type Entry,
  type EntryRow,
  encodeEntries,
  finalFloor,
  ID_LENGTH,
  NO_ENTRIES,
  type RecentEntries,
  readEntries,
  recentEntry,
  rowsAbove,
  withEntry,
} from './register/recent-entries.ts';
export type { Run } from './register/run.ts';
export {
  type BatchNumber,
  type Counted,
  counts,
  decodeNumber,
  encodeNumber,
  NO_ORIGINS,
  Origins,
  type State,
  type SumBatch,
  type Types,
} from './register/state.ts';
export { decodeWith, HAS_DUE_TIME, HAS_FLOOR, HAS_RECENT, newVote } from './register/vote.ts';

// Ballots, votes and quorums.

export {
  type Ballot,
  compareBallots,
  compareVotes,
  higherVote,
  highestVote,
  type NodeId,
  startOf,
  type Vote,
  type VoteId,
} from './paxos/ballot.ts';
export { type Acknowledged, majority } from './paxos/environment.ts';
export { effectiveVote, openVote } from './paxos/learner.ts';
export { compareNumbers, EMPTY_REGISTER, type RoundId } from './paxos/message.ts';
export type { ReadReply } from './paxos/reader.ts';

// Nodes, their addresses and their clocks.

export {
  canonicalHost,
  DEFAULT_PORT,
  hostAndPort,
  isLoopback,
  type ListenAddress,
  nodeEndpoint,
  normalizeNode,
  parseNode,
  peerUrl,
} from './cluster/addresses.ts';
export { ClusterClock, type ClusterTime } from './cluster/clocks.ts';
export type { Address, View } from './cluster/configuration.ts';
export type { Instance } from './cluster/instance.ts';
export {
  addressesOf,
  foundersOf,
  type Membership,
  memberNamed,
  membersOf,
  nameAt,
  relocated,
} from './cluster/membership.ts';
export type { ApplicationMessage, PeerMessage, Transport } from './cluster/messages.ts';
export { peerTimeouts } from './cluster/peer-timeouts.ts';

// Joining and leaving a cluster, and readiness.

export { Reachability, readinessOf, reportOf, stalenessOf } from './membership/report.ts';
export {
  awaitingRepair,
  type ConfigRequest,
  type ConfigResult,
  conflict,
  LIST_CHANGED,
  type MemberReport,
  RESTORING,
  type Readiness,
  type RepairCheck,
  SEE_RECOVERY,
  storeFailed,
  unavailable,
} from './membership/results.ts';

// Snapshots, changes and the leader.

export {
  type ChangesPage,
  type ChangesQuery,
  type Cursor,
  cursorAfter,
  FIRST_CURSOR,
} from './sync/changes.ts';
export type { MoveResult } from './sync/placement.ts';
export type { SnapshotFailure, SnapshotReply, SurveyReply } from './sync/snapshots.ts';

// Group commit, and what a tracer sees.

export type { Engine } from './engine/engine.ts';
export { GROUP_COMMIT_DELAY_MS, GROUP_COMMIT_SIZE } from './engine/group-commit.ts';
export type { LoadedCounter } from './engine/loaded-counter.ts';
export type { CommitReason, CounterEffect, EngineTracer } from './engine/tracer.ts';

// Encodings.

export { decodeOptionalId, encodeOptionalId } from './codec/protocol.ts';

// The store.

export {
  archiveDirectory,
  DAMAGED_SUFFIX,
  damagedDirectoryOf,
  freeBytes,
  syncDirectory,
  usedBytes,
} from './store/directory/directory.ts';
export {
  FullDiskError,
  isDamage,
  isOutOfSpace,
  SnapshotAbortedError,
  StoreError,
  StoreInUseError,
  UnsupportedFormatError,
} from './store/errors.ts';
export {
  type Chosen,
  type CounterRegister,
  EMPTY,
  type EntryWrite,
  entryKey,
  forEachCounter,
  INITIAL_SHARED_STATE,
  MAX_ENTRY_KEY_BYTES,
  type NodeStore,
  recordsAfter,
  type SharedState,
  type Snapshot,
  type Store,
  type StoredCounter,
  StoreReadError,
  type StoreWrite,
  wrapStore,
} from './store/store.ts';
export { EncodedKey, Memtable } from './store/tables/memtable.ts';
export { NameMap } from './store/tables/name-map.ts';
export { type Named, NameTable } from './store/tables/name-table.ts';
export { Watchdog } from './store/watchdog.ts';
