import { RANKS } from '../../../src/base/limits.ts';
import { Gate, type Ticket } from '../../../src/base/overload/gate.ts';
import { FakeClock } from '../../fake-clock.ts';
import { until } from '../../until.ts';

/** The real gate, with a manual clock and a record of its tickets. */
export class TestGate extends Gate {
  readonly tickets: Ticket[] = [];
  /** While this is set, it rejects every request at once. */
  isShedding = false;
  readonly #clock: FakeClock;

  /** By default, it lets in one request at a time. */
  constructor(ceiling = 1) {
    const clock = new FakeClock();
    super(clock, { ceiling });
    this.#clock = clock;
  }

  override enter(...args: Parameters<Gate['enter']>): Ticket {
    const ticket = super.enter(...args);
    this.tickets.push(ticket);
    if (this.isShedding) {
      this.leave(ticket);
      ticket.state = 'shed';
    }
    return ticket;
  }

  /** Whether no request has kept its place. */
  get isEmpty(): boolean {
    return this.tickets.every(({ state }) => state === 'ended');
  }

  /** Resolves once `count` requests have arrived in all. */
  requested(count: number): Promise<Ticket> {
    return until(() => this.tickets[count - 1]);
  }

  /** Takes all the room, until the result is called. */
  fill(): () => void {
    const ticket = super.enter(
      { name: 'other', rank: RANKS.global },
      'bulk',
      1_000,
      { isAbandoned: false },
      () => {},
    );
    return () => this.leave(ticket);
  }

  elapse(ms: number): void {
    this.#clock.advance(ms);
    this.tick(() => ({ isCpuBound: false, travelMs: 0, parked: 0 }));
  }
}
