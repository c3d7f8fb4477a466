/** Runs the steps in published.ts, each in a process of its own. A step that fails or hangs doesn't stop the others. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
} from 'node:fs';
import { join } from 'node:path';
import { program } from 'commander';
import { formatMinutes, parse } from './options.ts';
import { awaitIdle, missingPrerequisites } from './prerequisites.ts';
import { BUDGET_SECONDS, STEPS, smoke } from './published.ts';

/** A step counts as hung after this many times its planned duration, plus three minutes. */
const PATIENCE = 3;

const options = program
  .name('bench/publish.sh')
  .argument('[directory]', 'where to write the results, or the run to resume (default: bench/results/COMMIT)')
  .option('--check', 'only print the plan and the missing prerequisites')
  .option('--smoke', 'run each step for a moment, with whatever is installed')
  .parse()
  .opts<{ check?: true; smoke?: true }>();

const steps = Object.entries(STEPS).flatMap(([question, lines]) =>
  lines.map((full) => {
    const line = options.smoke ? smoke(full) : full;
    return { question, line, seconds: parse(line.split(' ')).seconds };
  }),
);
for (const [question, own] of Map.groupBy(steps, (step) => step.question)) {
  console.log(question);
  for (const { line, seconds } of own) console.log(`${formatMinutes(seconds).padStart(10)}  ${line}`);
}
const planned = steps.reduce((sum, { seconds }) => sum + seconds, 0);
console.log(`planned: ${formatMinutes(planned)}; the limit is ${formatMinutes(BUDGET_SECONDS)}`);

if (!options.check && !options.smoke) await awaitIdle();
const problems = await missingPrerequisites();
for (const problem of problems) console.error(problem);
if (problems.length > 0 && !options.smoke) process.exit(2);
if (options.check) process.exit(0);

const commit = execFileSync('git', ['rev-parse', '--short=12', 'HEAD'], { encoding: 'utf8' }).trim();
const results = program.args[0] ?? join('bench/results', options.smoke ? 'smoke' : commit);
mkdirSync(results, { recursive: true });
const record = join(results, 'steps.txt');
/** A smoke run shows whether the steps work now, so it never resumes. */
const earlier = existsSync(record) && !options.smoke ? readFileSync(record, 'utf8').split('\n') : [];
const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupted.abort());

for (const { line, seconds } of steps) {
  if (earlier.some((text) => text.startsWith('passed ') && text.endsWith(` planned: ${line}`))) {
    console.error(`passed earlier: ${line}`);
    continue;
  }
  const since = process.uptime();
  const allowed = Math.min(PATIENCE * seconds + 180, BUDGET_SECONDS - since);
  const outcome = allowed > 0 && !interrupted.signal.aborted ? await run(line, allowed) : 'NOT RUN';
  if (outcome !== 'passed') process.exitCode = 1;
  const text = `${outcome} in ${Math.round(process.uptime() - since)} s of ${Math.round(seconds)} planned: ${line}`;
  console.error(text);
  appendFileSync(record, `${text}\n`);
}

/** The files of a step that doesn't pass stay in a directory of their own, so that nobody publishes them. */
async function run(line: string, seconds: number): Promise<string> {
  const draft = mkdtempSync(join(results, 'unfinished-'));
  const args = [join(import.meta.dirname, 'main.ts'), ...line.split(' '), '--results', draft];
  const child = spawn(process.execPath, args, { stdio: 'inherit', timeout: Math.ceil(seconds * 1_000) });
  // On SIGTERM, a step stops its servers before it exits.
  interrupted.signal.onabort = () => child.kill();
  const [code] = await once(child, 'exit');
  if (code !== 0) return child.killed ? 'STOPPED' : 'FAILED';
  for (const name of readdirSync(draft)) renameSync(join(draft, name), join(results, name));
  rmdirSync(draft);
  return 'passed';
}
