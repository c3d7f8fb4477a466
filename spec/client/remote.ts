/** Runs on Node.js, Deno or Bun. Makes the call in each line of its input with a new client, and prints the outcome. */
import { stdin } from 'node:process';
import { createInterface } from 'node:readline';
import { Quorate } from '../../clients/js/src/quorate.ts';

for await (const line of createInterface({ input: stdin })) {
  const [options, method, ...args] = JSON.parse(line);
  const quorate = new Quorate(options);
  try {
    const result = await Reflect.get(quorate, method).apply(quorate, args);
    if (result?.[Symbol.asyncIterator]) for await (const _ of result) break;
    console.log('ok');
  } catch (error) {
    console.log((error as Error).name);
  }
}
