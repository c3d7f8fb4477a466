/** The errors of commands give advice for the command line, not for HTTP. */

import test, { type ExecutionContext } from 'ava';
import { forCommandLine } from '../../../src/app/cli/advice.ts';
import { createProgram } from '../../../src/app/cli/program.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { FakeClock } from '../../fake-clock.ts';
import { serve } from '../../protocols/http/harness.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';

const HTTP = /\?\w|like \w+=|Idempotency-|Authorization|\b(GET|POST|PUT|PATCH|DELETE)\b|body|query|in JSON/;

// Each command adds a listener.
process.stdout.setMaxListeners(0);

/** Returns a function that runs a command in this process, and checks its error. */
async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const { port } = await serve(t, options);
  const clock = new FakeClock();
  const program = createProgram().hook(
    'preAction',
    (_, command) => void command.setOptionValue('clock', clock),
  );
  const run = (line: string) =>
    program.parseAsync([...line.split(' '), '--node', `127.0.0.1:${port}`], {
      from: 'user',
    });
  const fails = async (line: string, advice: RegExp) => {
    const { message } = await t.throwsAsync(run(line), { message: advice }, line);
    t.notRegex(message, HTTP, line);
  };
  return { run, fails };
}

test('errors name options and commands', async (t) => {
  const { run, fails } = await start(t);
  await fails('quota apples', /like --limit 1000\/month, unless the counter has a policy$/);
  await fails('add apples -1', /bound; got -1.*\n.*--min 0/);
  await fails('add apples --warn 80%', /warn requires a limit, like 1000\/month/);
  await fails('add apples --zone UTC', /zone requires a calendar limit, like 1000\/month/);
  await fails('add apples --key k --retention 9d', /--retention must be at most/);
  await fails('hold place apples h 0', /the amount must not be 0/);
  await run('add apples 1 --key k');
  await fails('add apples 2 --key k', /this idempotency key was already used/);
  await run('hold place apples h 1 --max 5');
  await fails('hold commit apples h 9', /use --force/);
  await fails('hold resize apples h 0', /run `quorate hold void`/);
});

test('a missing token is explained by its variable', async (t) => {
  const { fails } = await start(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  await fails('get apples', /requires a token\nSet QUORATE_TOKEN/);
  await fails('add apples', /requires a token; nothing was changed\nSet QUORATE_TOKEN/);
});

test('advice from older nodes and from membership changes is reworded too', (t) => {
  for (const message of [
    'burst requires rate, like rate=10/1s&burst=20',
    'unknown query parameter "erase"; expected none; nothing was changed',
    'PATCH is not allowed on this path, only HEAD, GET, PUT, DELETE',
    'add it to a cluster with `quorate members add` or POST /config {"actors": ["10.0.0.1", …]}',
    'outcome unknown, check GET /config',
    '10.0.0.2 did not confirm the change in time; check GET /leader',
    'POST the new node list to 10.0.0.2; otherwise stop that node',
  ])
    t.notRegex(forCommandLine(message), HTTP);
});

test('quoted input is never reworded', (t) => {
  const message = 'no policy on this node matches "a \\" Idempotency-Key like x=1"';
  t.is(forCommandLine(message), message);
});
