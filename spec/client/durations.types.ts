/** `npm run types` is the test: these functions are never called. */
import type { AddOptions, Bounds, Duration, Hold, Quorate } from '../../clients/js/src/quorate.ts';

export function rejectsMistypedLiterals(quorate: Quorate, hold: Hold, text: string): void {
  // @ts-expect-error
  void quorate.add('a', 1, { window: 'monht' });
  // @ts-expect-error
  void quorate.add('a', 1, { window: 'month' });
  // @ts-expect-error
  void quorate.add('a', 1, { window: '60', key: text, zone: text });
  // @ts-expect-error
  void quorate.add('a', 1, { window: text ? '1h' : '1.5h' });
  // @ts-expect-error
  void quorate.add('a', 1, { windwo: '1h' });
  // @ts-expect-error
  void quorate.add('a', 1, { limits: [{ max: 1, window: 'monht' }], expire: 5_000 });
  // @ts-expect-error
  void quorate.add('a', 1, { limits: [{ max: 1, window: 'day' }], expire: 'nevre' });
  // @ts-expect-error
  void quorate.quota('a', { rate: { count: 1, period: 'hour' } });
  // @ts-expect-error
  void quorate.addAll([{ name: text, amount: 1, window: '1 h' }]);
  // @ts-expect-error
  void quorate.set('a', 1, { ttl: '1w' });
  // @ts-expect-error
  void quorate.reset('a', { key: 'k', retention: '10min' });
  // @ts-expect-error
  void quorate.delete('a', { key: 'k', retention: '' });
  // @ts-expect-error
  void quorate.hold('a', 1, { ttl: '1H' });
  // @ts-expect-error
  void quorate.holdAll([{ name: 'a', amount: 1 }], { ttl: 'never' });
  // @ts-expect-error
  void quorate.extend(hold, '5mm');
  // @ts-expect-error
  void quorate.commit({ name: 'a', id: 'b', retention: 'm' });
  // @ts-expect-error
  void quorate.resize({ name: 'a', id: 'b', retention: 'm' }, 2);
  // @ts-expect-error
  void quorate.withHold('a', 1, { ttl: '1h30m' }, () => 1);
  // @ts-expect-error
  void quorate.withHolds([{ name: 'a', amount: 1, window: 'monht' }], {}, () => 1);
  // @ts-expect-error
  void quorate.setPlan('a', { plan: 'pro', limit: ['1/day', '5/monht'] });
  // @ts-expect-error
  void quorate.setPlan('a', { plan: 'pro', rate: '5/s' });
  // @ts-expect-error
  void quorate.hold('a', 1, { window: text, ttl: '1mn' });
  // @ts-expect-error
  void quorate.hold('a', 1, { window: 5_000, ttl: '1mn' });
  // @ts-expect-error
  void quorate.hold('a', 1, { window: undefined, ttl: '1mn' });
}

export function acceptsValidLiterals(quorate: Quorate): void {
  void quorate.add('a', 1, { limits: [{ max: 1, window: 'month' }], expire: 'never', retention: '10m' });
  void quorate.hold('a', 1, { window: '500ms', ttl: 5_000, rate: { count: 1, period: '1d' } });
  void quorate.setPlan('a', { plan: 'pro', limit: ['unlimited/day', '5/60s'], rate: '5/1s' });
}

/** A `string` that isn't a literal is checked at run time. */
export function acceptsStrings<O extends AddOptions, D extends Duration>(
  quorate: Quorate,
  text: string,
  options: O,
  generic: D,
): void {
  const plan = { limits: [{ max: 1, window: 'month' }] };
  const annotated: Bounds = { window: text };
  void quorate.add('a', 1, plan);
  void quorate.add('a', 1, { window: '1m', retention: text as string & { brand: 'duration' } });
  void quorate.hold('a', 1, { limits: [{ max: 1, window: 'month' }], expire: 'never', ttl: text });
  void quorate.hold('a', 1, { limits: [{ max: 1, window: text ? 'month' : '1h' }], ttl: generic });
  void quorate.add('a', 1, { limits: [{ max: 1, window: 'month' }], expire: annotated.expire });
  void quorate.setPlan('a', { plan: 'pro', limit: '5/month', rate: text }, { key: 'k', retention: text });
  void quorate.add('a', 1, annotated);
  void quorate.add('a', 1, options);
  void quorate.add('a', 1, { window: generic });
  void quorate.add('a', 1, { window: '1m', retention: text });
  void quorate.add('a', 1, { window: `${text.length}s`, expire: `${text}m`, retention: '1h' });
  void quorate.set('a', 1, { ttl: process.env.TTL ?? 5_000 });
  void quorate.addAll([{ name: 'a', amount: 1, ...plan }], { retention: '1h' });
  void quorate.withHold<number>('a', 1, { ttl: text }, () => 1);
}
