import test from 'ava';
import { MAX_WAITING } from '../../../src/base/limits.ts';
import { Requests } from '../../../src/consensus/engine/requests.ts';

const UNKNOWN = { type: 'overloaded' } as const;

test('each request gets its own reply exactly once, however many others complete while it waits', (t) => {
  const requests = new Requests();
  const received: number[] = [];
  const first = requests.add(() => received.push(0));
  const others = Array.from({ length: 1_000 }, (_, index) => {
    const request = requests.add(() => received.push(index + 1));
    requests.resolve(request, UNKNOWN);
    return request;
  });
  t.is(new Set([first, ...others]).size, 1_001, 'no ID is reused');
  t.deepEqual(received, [], 'not before the end of the turn');
  requests.deliver();
  for (let count = 0; count < 20; count += 1) requests.add(() => received.push(-1));
  for (const request of others) requests.resolve(request, UNKNOWN);
  requests.resolve(first, UNKNOWN);
  requests.deliver();
  requests.deliver();
  t.deepEqual(received, [...others.map((_, index) => index + 1), 0]);
});

test('up to MAX_WAITING requests are admitted, and each gets its own reply', (t) => {
  const requests = new Requests();
  const received: number[] = [];
  const numbers: number[] = [];
  for (let index = 0; index < MAX_WAITING; index += 1) {
    t.true(requests.admits(1));
    numbers.push(requests.add(() => received.push(index)));
  }
  t.false(requests.admits(1));
  const order = [...numbers.keys()].sort((a, b) => (a % 7) - (b % 7));
  for (const index of order) requests.resolve(numbers[index] ?? 0, UNKNOWN);
  requests.deliver();
  t.deepEqual(received, order);
  t.true(requests.admits(1));
});

test('an interrupt fails all waiting requests, and later replies are ignored', (t) => {
  const requests = new Requests();
  const received: string[] = [];
  const numbers = ['a', 'b', 'c'].map((name) => requests.add(({ type }) => received.push(`${name} ${type}`)));
  requests.resolve(numbers[1] ?? 0, UNKNOWN);
  requests.interrupt(new Error('the disk is full'));
  t.deepEqual(received.sort(), ['a interrupted', 'b overloaded', 'c interrupted']);
  for (const number of numbers) requests.resolve(number, UNKNOWN);
  requests.deliver();
  t.is(received.length, 3);
});
