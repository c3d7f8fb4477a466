/** Batches at their origin, and the answers to clients (protocol.md, "Responses"). */
import { compareNumbers } from '../../../src/counter/state.ts';
import { numberText } from '../../../src/trace/events.ts';
import { amountOf, type Part, partOf } from '../names.ts';
import { demand } from '../refusal.ts';
import { BATCHES, type CounterSpec, isForgotten, type Seal, type Site } from '../state.ts';
import { isCounted, isSealed } from './proposer.ts';
import type { Rules } from './rule.ts';

export const originRules: Rules<'sealed' | 'submit' | 'answered'> = {
  sealed(spec, site, line) {
    const batch = partOf(line.batch);
    const { number, amount } = batch;
    demand(
      number.incarnation <= line.incarnation,
      'a number is of this life, or on record',
      () => `${line.batch} is of a life to come`,
    );
    const record = [site.disk.sealed, site.disk.open].find((one) => isOf(one, number));
    const isOnRecord = record?.amount === amount;
    const known = site.seals.find((one) => compareNumbers(one.number, number) === 0);
    if (known !== undefined) {
      demand(
        known.amount === amount,
        'a batch number is never used for other content',
        () => `${numberText(number)} was sealed with ${known.amount}`,
      );
      known.life = line.incarnation;
    } else if (!isOnRecord || !isForgotten(site, number)) begins(spec, site, batch, line.incarnation);
    demand(
      number.incarnation === line.incarnation || isOnRecord || spec.isCounted(site.node, number),
      'a number is of this life, or on record',
      () => `on record is ${record == null ? 'nothing' : record.amount}`,
    );
  },

  submit(spec, _site, line) {
    isSealed(spec, line.origin, partOf(line.batch));
  },

  answered(spec, site, line) {
    if (line.batch === null) {
      demand(line.status === 503, 'what is answered is in a batch', () => `${line.status} names none`);
      return;
    }
    const { number, amount } = partOf(line.batch);
    const seal = site.seals.find((one) => compareNumbers(one.number, number) === 0);
    if (line.status === 200) is200(spec, site, { number, amount }, seal, line);
    else if (line.status === 202) is202(spec, site, { number, amount });
    if (seal === undefined) return;
    seal.answered += amount;
    demand(
      seal.answered <= seal.amount,
      'what is answered is in the batch',
      () => `${seal.answered} of ${numberText(number)} is answered, it has ${seal.amount}`,
    );
  },
};

function begins(spec: CounterSpec, site: Site, { number, amount }: Part, life: number): void {
  const last = site.seals.at(-1);
  if (last !== undefined) {
    demand(
      compareNumbers(number, last.number) > 0,
      'batch numbers grow',
      () => `${numberText(last.number)} was sealed before`,
    );
    demand(
      last.life < life || spec.isCounted(site.node, last.number),
      'one batch is under way',
      () => `${numberText(last.number)} is not counted`,
    );
  }
  site.seals.push({ number, amount, life, answered: 0n, told: null });
  if (site.seals.length > BATCHES) site.forgotten = site.seals.shift()?.number ?? null;
}

function is200(
  spec: CounterSpec,
  site: Site,
  { number, amount }: Part,
  seal: Seal | undefined,
  { value: text = '', slot = 0 }: { readonly value?: string; readonly slot?: number },
): void {
  const value = amountOf(text);
  const counted = spec.counted(site.node, number);
  isCounted(spec, site.node, number, counted?.total ?? value);
  if (counted === null || seal === undefined) return;
  const before = seal.told ?? counted.total - seal.amount;
  demand(
    value - amount >= before && value <= counted.total,
    'a result is that right after the increment',
    () => `${value} is not from ${before} + ${amount} to ${counted.total}`,
  );
  demand(
    slot >= counted.slot,
    'the slot is that of a state which counts it',
    () => `${counted.slot} is the first`,
  );
  seal.told = value;
}

function is202(spec: CounterSpec, site: Site, { number, amount }: Part): void {
  const isOnRecord = [site.disk.sealed, site.disk.open].some((one) => isOf(one, number));
  demand(
    isOnRecord || spec.isCounted(site.node, number),
    'what is answered 202 is on record',
    () => `${numberText(number)} is not durable`,
  );
  const order = site.recorded === null ? 1 : compareNumbers(number, site.recorded);
  if (order === 0) site.recordedAmount += amount;
  if (order > 0) {
    site.recorded = number;
    site.recordedAmount = amount;
  }
}

function isOf(part: Part | null, number: Part['number']): part is Part {
  return part !== null && compareNumbers(part.number, number) === 0;
}
