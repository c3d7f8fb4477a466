/** Runs AVA, which prints a line for every test, and shows only its progress, its failures and its summary. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { stripVTControlCharacters } from 'node:util';

const AVA = fileURLToPath(new URL('../../node_modules/.bin/ava', import.meta.url));
const { isTTY } = process.stdout;
/** A log keeps every line, so it gets fewer. */
const PROGRESS_INTERVAL_MS = isTTY ? 200 : 15_000;
const CLEAR_LINE = isTTY ? '\r\x1b[K' : '';

/** Resolves with whether all tests have passed. */
export async function runTests(variables: Record<string, string>, args: readonly string[]): Promise<boolean> {
  const ava = spawn(process.execPath, [AVA, ...(isTTY ? ['--color'] : []), ...args], {
    env: { ...process.env, ...variables },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const closed = once(ava, 'close');
  // This has what the code under test prints, which matters only if something fails.
  const printed = text(ava.stderr);
  // AVA then lists the tests that were running, and stops its processes.
  const interrupt = () => ava.kill('SIGINT');
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  const report = new Report();
  const timer = setInterval(() => process.stdout.write(report.progress), PROGRESS_INTERVAL_MS);
  for await (const line of createInterface(ava.stdout)) report.add(line);
  clearInterval(timer);
  process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
  const [code] = await closed;
  if (code !== 0) process.stdout.write(CLEAR_LINE + (await printed));
  console.log(report.ending);
  return code === 0;
}

class Report {
  readonly #start = performance.now();
  #passed = 0;
  #failed = 0;
  /** How many tests were skipped for each thing that this machine lacks. */
  readonly #lacking = new Map<string, number>();
  /** Everything else waits for the end, where no progress can push it out of sight. */
  readonly #kept: string[] = [];
  /** Whether the lines that are indented further are the log of a test that has passed. */
  #isInLog = false;

  add(line: string): void {
    const plain = stripVTControlCharacters(line);
    if (this.#isInLog && plain.startsWith('    ')) return;
    // A stack has a frame of AVA's for each earlier test of the process.
    if (/^ +at .*\/node_modules\/ava\//.test(plain)) return;
    this.#isInLog = true;
    if (/^ {2}[✔√] /.test(plain)) this.#passed += 1;
    else if (/^ {2}[✘×] \[fail\]/.test(plain)) {
      this.#failed += 1;
      console.log(CLEAR_LINE + line);
      // AVA prints a test's log only here, and not with the details of its failure.
      this.#keep(line);
    } else if (plain.startsWith('  - [skip] ')) {
      const needs = /\(needs (.+)\)$/.exec(plain)?.[1];
      if (needs !== undefined) this.#lacking.set(needs, (this.#lacking.get(needs) ?? 0) + 1);
    } else this.#keep(line);
  }

  #keep(line: string): void {
    this.#isInLog = false;
    this.#kept.push(line);
  }

  get progress(): string {
    return `${CLEAR_LINE}  ${this.#passed} passed, ${this.#failed} failed, ${this.#elapsed}${isTTY ? '' : '\n'}`;
  }

  get ending(): string {
    const lacking = [...this.#lacking].map(([needs, count]) => `    ${count} of them for lack of ${needs}`);
    const lines = this.#kept.flatMap((line) =>
      /\d+ tests? skipped/.test(line) ? [line, ...lacking] : [line],
    );
    return `${CLEAR_LINE}${lines.join('\n').replaceAll(/\n{3,}/g, '\n\n')}\n\n  ${this.#passed} passed in ${this.#elapsed}`;
  }

  get #elapsed(): string {
    return `${Math.round((performance.now() - this.#start) / 1_000)} s`;
  }
}
