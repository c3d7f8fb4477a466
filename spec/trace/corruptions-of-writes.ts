import { type Case, change, changeAfter, type Event, type Forged, roundBy } from './forgery.ts';

/** Corruptions of the events about writes to the store. */
export const ofWrites: readonly Case[] = [
  [
    'a promise that is written goes down',
    changeAfter(
      'writing',
      (line) => line.promise != null,
      () => ({ promise: null }),
    ),
    /a promise is kept/,
  ],
  [
    'a round that is not above the promise',
    (lines) => {
      const line = lines.find((one, place) => {
        const before = lines.slice(0, place).filter(({ counter }) => counter === one.counter);
        const has = (event: Event) => before.some((earlier) => earlier.event === event);
        return one.event === 'prepare' && has('promise') && !has('prepare');
      });
      if (line !== undefined) Object.assign(line, { ballot: roundBy(line.ballot, -100) });
      return line !== undefined;
    },
    /a round is above every ballot seen/,
  ],
  [
    'a vote is taken away',
    changeAfter(
      'writing',
      (line) => line.vote != null,
      () => ({ vote: null }),
    ),
    /a vote is replaced by a higher one only/,
  ],
  [
    'a chosen vote that is written goes down',
    changeAfter(
      'writing',
      (line) => line.chosen != null,
      () => ({ chosen: null }),
    ),
    /a chosen vote never goes down/,
  ],
  [
    'a chosen vote is written before it is chosen',
    change(
      'writing',
      (line) => line.vote != null && line.chosen === null,
      ({ vote }) => ({ chosen: vote }),
    ),
    /the vote is chosen/,
  ],
  [
    'a record is dropped before it is counted',
    (lines) => {
      // An open batch has not left, so it cannot be counted yet.
      const writing = lines.findIndex((line) => line.event === 'writing' && line.open != null);
      const flushed = lines.findIndex((line, place) => place > writing && line.event === 'flushed');
      const line = lines[flushed];
      if (writing < 0 || line === undefined) return false;
      const { sealed } = lines[writing] ?? {};
      lines.splice(flushed + 1, 0, { ...line, event: 'writing', sealed, open: null } as unknown as Forged);
      return true;
    },
    /pending increments stay until they are counted/,
  ],
  [
    'an open batch loses what was answered 202',
    (lines) => {
      const number = (batch: unknown) => String(batch).split('+')[0];
      const answered = lines.findIndex(({ event, status, batch }, place) => {
        const before = lines.slice(0, place).findLast((line) => line.event === 'writing');
        const isOpen = before?.open != null && number(before.open) === number(batch);
        return event === 'answered' && status === 202 && isOpen && lines[place - 1]?.event === 'flushed';
      });
      const line = lines[answered];
      if (line === undefined) return false;
      const { sealed } = lines.slice(0, answered).findLast(({ event }) => event === 'writing') ?? line;
      const open = `${number(line.batch)}+0`;
      lines.splice(answered + 1, 0, {
        ...lines[answered - 1],
        event: 'writing',
        sealed,
        open,
      } as unknown as Forged);
      return true;
    },
    /pending increments stay until they are counted/,
  ],
  [
    '202 without a record',
    (lines) => {
      const index = lines.findIndex((line) => line.event === 'sealed');
      const line = lines[index];
      if (line === undefined) return false;
      lines.splice(index + 1, 0, { ...line, event: 'answered', status: 202 } as unknown as Forged);
      return true;
    },
    /what is answered 202 is on record/,
  ],
  [
    'what is read back is not what was flushed',
    (lines) => {
      const line = lines.find(
        ({ event, incarnation, ...rest }) => event === 'loaded' && incarnation > 1 && rest.vote !== null,
      );
      if (line !== undefined) Object.assign(line, { vote: null });
      return line !== undefined;
    },
    /what was flushed is read back/,
  ],
];
