import { ticks } from '../../base/limits.ts';
import {
  type Configuration,
  type ConfigurationTypes,
  configurationMachine,
} from '../cluster/configuration.ts';
import type { NextConfigurationMessage } from '../cluster/messages.ts';
import { compareVotes, type NodeId } from '../paxos/ballot.ts';
import { Effects } from '../paxos/effects.ts';
import type { Environment, Shared } from '../paxos/environment.ts';
import { EMPTY_REGISTER, type Register } from '../paxos/message.ts';
import type { ReadReply } from '../paxos/reader.ts';
import { Replica } from '../paxos/replica.ts';

/** The time between attempts to get the next configuration chosen. */
const RECONFIGURATION_RETRY_TICKS = ticks(500);
/** After this long, plus up to 50% jitter, a node completes a proposal that its coordinator abandoned. */
const RECONFIGURATION_TAKEOVER_TICKS = ticks(2_000);

interface NextConfigurationOptions {
  readonly environment: Environment;
  /** Whether this node has caught up with its epoch. Until it has, it neither promises nor votes in this register. */
  readonly isCaughtUp: () => boolean;
  readonly send: (to: NodeId, message: NextConfigurationMessage) => void;
  /** Makes `register` durable, then calls `run`. */
  readonly persist: (register: Register<ConfigurationTypes>, run: () => void) => void;
  readonly decided: (configuration: Configuration) => void;
}

/** Terms and commit points cover only the counters, so this register uses only per-register ballots. */
const NO_TERMS: Shared = {
  standing: null,
  commitPoint: null,
  durable: { standing: null, commitPoint: null },
  highestTerm: null,
  leader: null,
  ownTerm: null,
  see: () => {},
  passedTarget: () => null,
};

/** Each epoch has a register of its own, so there is nothing to transfer. */
class ConfigurationReplica extends Replica<ConfigurationTypes> {
  protected override isTransferredIn(): boolean {
    return true;
  }
}

/**
 * The Paxos instance in which an epoch's voters choose the next configuration (docs/internals/protocol.md, "Membership changes").
 */
export class NextConfiguration {
  readonly #options: NextConfigurationOptions;
  readonly #effects = new Effects<ConfigurationTypes, ReadReply<ConfigurationTypes>>();
  readonly #replica: ConfigurationReplica;
  #proposed: Configuration | null = null;
  /** The tick at which this node retries its proposal, or takes over one that another node has abandoned. */
  #wakeAt = Infinity;
  #isDecided = false;

  constructor(options: NextConfigurationOptions, register: Register<ConfigurationTypes> = EMPTY_REGISTER) {
    this.#options = options;
    const { environment } = options;
    const context = { machine: configurationMachine, environment, shared: NO_TERMS, effects: this.#effects };
    this.#replica = new ConfigurationReplica(context, 'next configuration', register);
  }

  /** Retries the proposal until a configuration is chosen, which may be a different one. */
  propose(configuration: Configuration): void {
    this.#proposed = configuration;
    this.#submit();
  }

  /** Stops retrying. The proposal may still be chosen. */
  stopProposing(): void {
    this.#proposed = null;
  }

  receive(from: NodeId, message: NextConfigurationMessage): void {
    const isVote = message.type === 'prepare' || message.type === 'accept';
    if (isVote && !this.#options.isCaughtUp()) return;
    this.#replica.receive(from, message);
    this.#execute();
  }

  livenessChanged(): void {
    this.#replica.liveness();
    this.#execute();
  }

  tick(): void {
    const { now, random } = this.#options.environment;
    const { alarm } = this.#replica;
    if (alarm !== null && alarm <= now) {
      this.#replica.tick();
      this.#execute();
    }
    const { vote, chosen } = this.#replica.register;
    const isLeftBehind = !this.#isDecided && compareVotes(vote, chosen) > 0;
    if (this.#wakeAt === Infinity && isLeftBehind)
      this.#wakeAt = now + Math.ceil(RECONFIGURATION_TAKEOVER_TICKS * (1 + random() / 2));
    if (now < this.#wakeAt) return;
    this.#wakeAt = Infinity;
    if (this.#proposed !== null) this.#submit();
    else if (isLeftBehind) {
      // A read completes any proposal that isn't known to be chosen.
      const deadline = now + RECONFIGURATION_TAKEOVER_TICKS;
      this.#replica.read({ request: 0, all: false, deadline });
      this.#execute();
    }
  }

  #submit(): void {
    const { environment, isCaughtUp } = this.#options;
    if (this.#proposed === null || this.#isDecided) return;
    this.#wakeAt = environment.now + RECONFIGURATION_RETRY_TICKS;
    if (!isCaughtUp()) return;
    const command = { origin: environment.self, configuration: this.#proposed };
    this.receive(environment.self, { type: 'submit', leader: null, command });
  }

  /** All effects wait until the register is durable. Membership changes are rare, so simplicity beats speed here. */
  #execute(): void {
    this.#replica.turn();
    const effects = this.#effects.take();
    const send = () => {
      for (const effect of effects) {
        if (effect.type !== 'send') continue;
        if (effect.to === this.#options.environment.self) this.receive(effect.to, effect.message);
        else this.#options.send(effect.to, effect.message);
      }
      this.#checkDecision();
    };
    if (!effects.some(({ type }) => type === 'persist')) {
      send();
      return;
    }
    const { register } = this.#replica;
    this.#options.persist(register, () => {
      this.#replica.durable = register;
      send();
    });
  }

  #checkDecision(): void {
    const decided = this.#replica.register.chosen?.state ?? null;
    if (decided === null || this.#isDecided) return;
    this.#isDecided = true;
    this.#options.decided(decided);
  }
}
