/** Rules for batches at their origin, and for responses to clients (protocol.md, "Responses"). */
import { compareNumbers } from '../../../src/counter/state.ts';
import { numberText } from '../../../src/trace/events.ts';
import { amountOf, type Part, partOf } from '../names.ts';
import { BATCHES, type CounterSpec, isForgotten, type Seal, type Site } from '../state.ts';
import { demand } from '../violation.ts';
import { isCounted, isSealed } from './proposer.ts';
import type { Rules } from './rule.ts';

export const originRules: Rules<'sealed' | 'submit' | 'answered'> = {
  sealed(spec, site, line) {
    const batch = partOf(line.batch);
    const { number, amount } = batch;
    demand(
      number.incarnation <= line.incarnation,
      'a batch is from this incarnation or is recorded',
      () => `${line.batch} is from a future incarnation`,
    );
    const record = [site.disk.sealed, site.disk.open].find((one) => isOf(one, number));
    const isOnRecord = record?.amount === amount;
    const known = site.seals.find((one) => compareNumbers(one.number, number) === 0);
    if (known !== undefined) {
      demand(
        known.amount === amount,
        'a batch number is never reused',
        () => `${numberText(number)} was sealed with ${known.amount}`,
      );
      known.run = line.incarnation;
    } else if (!isOnRecord || !isForgotten(site, number)) begins(spec, site, batch, line.incarnation);
    demand(
      number.incarnation === line.incarnation || isOnRecord || spec.isCounted(site.node, number),
      'a batch is from this incarnation or is recorded',
      () => `the record has ${record == null ? 'nothing' : record.amount}`,
    );
  },

  submit(spec, _site, line) {
    isSealed(spec, line.origin, partOf(line.batch));
  },

  answered(spec, site, line) {
    if (line.batch === null) {
      demand(line.status === 503, 'a response belongs to a batch', () => `${line.status} has no batch`);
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
      'responses do not exceed the batch',
      () => `${seal.answered} of ${numberText(number)} was acknowledged, but the batch has ${seal.amount}`,
    );
  },
};

function begins(spec: CounterSpec, site: Site, { number, amount }: Part, run: number): void {
  const last = site.seals.at(-1);
  if (last !== undefined) {
    demand(
      compareNumbers(number, last.number) > 0,
      'batch numbers increase',
      () => `${numberText(last.number)} was sealed before`,
    );
    demand(
      last.run < run || spec.isCounted(site.node, last.number),
      'only one batch is in flight',
      () => `${numberText(last.number)} is not counted`,
    );
  }
  site.seals.push({ number, amount, run, answered: 0n, lastResult: null });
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
  const before = seal.lastResult ?? counted.total - seal.amount;
  demand(
    value - amount >= before && value <= counted.total,
    'a result is the total after the increment',
    () => `${value} is outside the range ${before} + ${amount} to ${counted.total}`,
  );
  demand(slot >= counted.slot, 'the reported slot includes the batch', () => `${counted.slot} is the first`);
  seal.lastResult = value;
}

function is202(spec: CounterSpec, site: Site, { number, amount }: Part): void {
  const isOnRecord = [site.disk.sealed, site.disk.open].some((one) => isOf(one, number));
  demand(
    isOnRecord || spec.isCounted(site.node, number),
    'an increment acknowledged with 202 is durable',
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
