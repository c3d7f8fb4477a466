/** Installs the Python and Go clients as their READMEs say, and runs the programs in those, their linters and their own tests. */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setDefaultCACertificates } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { blocksOf } from '../markdown.ts';
import { needing } from '../needs.ts';
import { cluster } from '../shared-cluster.ts';
import { CLIENTS, hasGo, PYTHON, PYTHON_ENV, pythonWith } from './toolchains.ts';

const urls = cluster.nodes.map(({ url }) => url);

const needs = (what: string, isPresent: boolean) => needing({ [what]: isPresent }, test);
const read = (path: string) => readFileSync(join(CLIENTS, path), 'utf8');

/** Returns the output of a script, including its standard error. */
async function attempt(cwd: string, script: string, variables: NodeJS.ProcessEnv = {}) {
  const env = {
    PATH: process.env.PATH,
    HOME: process.env.HOME ?? cwd,
    QUORATE_NODES: urls.join(),
    ...variables,
  };
  const child = spawn('sh', ['-euc', `exec 2>&1\n${script}`], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  return { output, code };
}

/** Like `attempt`, and fails the test unless the script succeeds. */
async function run(t: ExecutionContext, ...args: Parameters<typeof attempt>): Promise<string> {
  const { output, code } = await attempt(...args);
  t.is(code, 0, output);
  return output;
}

/** Returns the directory of a new project, which has a clone with this client beside it. */
async function projectWith(t: ExecutionContext, language: string): Promise<string> {
  const parent = await temporaryDirectory(t);
  await cp(join(CLIENTS, language), join(parent, 'quorate/clients', language), { recursive: true });
  await mkdir(join(parent, 'app'));
  return join(parent, 'app');
}

const readmeOf = (language: string) =>
  read(`${language}/README.md`).replace(
    /http:\/\/127\.0\.0\.1:777([789])/g,
    (_, last) => `${urls[last - 7]}`,
  );

/** What the comments of a program say that it prints. */
const promisedBy = (program: string) =>
  [...program.matchAll(/(?:print|Println)\(.*\) +(?:#|\/\/) (.*\n)/g)].map(([, line]) => line).join('');

const builder = pythonWith('ensurepip', 'fastapi', 'flask', 'setuptools', 'wheel');

needs('Python that can build a wheel', builder !== null)(
  'the Python package installs without PyPI, and runs the programs in its README',
  async (t) => {
    const [project, readme] = [await projectWith(t, 'python'), readmeOf('python')];
    const [install = ''] = blocksOf(readme, 'sh');
    await run(t, project, `'${builder}' -m venv --system-site-packages --without-pip venv`);
    await run(t, project, `venv/bin/python -m ${install.trim()} --no-build-isolation --no-index`);
    const describe = `from importlib.metadata import files, version
print(version("quorate-client"), any(file.name == "py.typed" for file in files("quorate-client")))`;
    const { version } = JSON.parse(read('js/package.json'));
    t.is(await run(t, project, `venv/bin/python -c '${describe}'`), `${version} True\n`);
    for (const program of blocksOf(readme, 'python')) {
      await writeFile(join(project, 'app.py'), program);
      t.is(await run(t, project, 'venv/bin/python app.py'), promisedBy(program));
    }
  },
);

const hasMypy = PYTHON !== null && spawnSync('mypy', ['--version']).status === 0;

needs('mypy', hasMypy)("the Python package and its README's programs pass mypy --strict", async (t) => {
  const project = await temporaryDirectory(t);
  const programs = blocksOf(read('python/README.md'), 'python').filter(
    (one) => !/fastapi|flask|gunicorn/.test(one),
  );
  // Strict mode rejects a comment that ignores nothing, so these fail if a method has lost its types.
  const mistakes = `import quorate
quorate.Quorate().add("a", "1")  # type: ignore[arg-type]
quorate.AsyncQuorate().value("a").bit_length()  # type: ignore[attr-defined]
`;
  for (const [at, program] of [...programs, mistakes].entries())
    await writeFile(join(project, `program${at}.py`), program);
  await run(t, project, `mypy --strict --python-executable '${PYTHON}' '${CLIENTS}/python/src/quorate' *.py`);
});

const current = process.env.QUORATE_CURRENT_PYTHON ?? '';

for (const [which, python] of [
  ["the system's Python", PYTHON],
  ['QUORATE_CURRENT_PYTHON', existsSync(current) ? current : null],
] as const)
  needs(which, python !== null)(`the Python client passes its own tests with ${which}`, async (t) => {
    await run(t, join(CLIENTS, 'python'), `'${python}' -W ignore -m unittest discover -s tests`, PYTHON_ENV);
  });

const SECURED = {
  python: {
    file: 'app.py',
    command: `'${PYTHON}' app.py`,
    program: `from quorate import Bounds, NotCounted, Quorate
client = Quorate(timeout=0, attempt_timeout=60)
try: client.add("python", 1)
except NotCounted as error: raise SystemExit(f"outage={error.outage} {error}")
client.enforce("python", 7, Bounds(limit="7/1d"))
print(client.value("python"))`,
    untrusted: /outage=False .*CERTIFICATE_VERIFY_FAILED/,
  },
  go: {
    file: 'main.go',
    command: 'go run .',
    program: `package main
import ("context"; "errors"; "fmt"; "log"; "time"; "quorate.example/quorate")
func main() {
	ctx := context.Background()
	config, invalid := quorate.ConfigFromEnv()
	if invalid != nil { panic(invalid) }
	if config.AttemptTimeout = time.Minute; config.TLS == nil { config.Timeout = 2 * time.Second }
	client, _ := quorate.New(config)
	if _, err := client.Add(ctx, "go", 1, nil); err != nil { log.Fatalln(errors.Is(err, quorate.ErrNotCounted), err) }
	client.Enforce(ctx, "go", 7, &quorate.Bounds{Limits: []string{"7/1d"}})
	value, _ := client.Value(ctx, "go")
	fmt.Println(value)
}`,
    untrusted: / true no-response: /,
  },
};

needs('Python and Go', PYTHON !== null && hasGo)(
  'both clients verify certificates, and send their token',
  async (t) => {
    const directory = await temporaryDirectory(t);
    const [ca, tokens, file] = ['ca.pem', 'tokens', '127.0.0.1'].map((name) => join(directory, name)) as [
      string,
      string,
      string,
    ];
    await quorate('certs', '--dir', directory, '127.0.0.1');
    const token = (await quorate('tokens', 'add', 'app', '--admin', '--file', tokens)).output.trim();
    setDefaultCACertificates([readFileSync(ca, 'utf8')]);
    const tls = ['--tls-cert', `${file}.pem`, '--tls-key', `${file}-key.pem`, '--tls-ca', ca];
    const secured = await (await ProcessCluster.spawn(1, [...tls, '--tokens', tokens])).configure(token);
    t.teardown(() => secured.dispose());
    for (const [language, { file, command, program, untrusted }] of Object.entries(SECURED)) {
      const project = await projectWith(t, language);
      await writeFile(join(project, file), program);
      if (language === 'go')
        await run(t, project, `go mod init app\n${blocksOf(read('go/README.md'), 'sh')[0]}`);
      const outputWith = async (variables: NodeJS.ProcessEnv) =>
        (
          await attempt(project, command, {
            ...PYTHON_ENV,
            QUORATE_NODES: secured.nodes[0]?.url,
            ...variables,
          })
        ).output;
      t.regex(await outputWith({ QUORATE_TOKEN: token }), untrusted);
      t.regex(await outputWith({ QUORATE_TLS_CA: ca }), /token-needed/);
      t.is(await outputWith({ QUORATE_TLS_CA: ca, QUORATE_TOKEN: `\ufeff${token}\r\n` }), '8\n');
      // As for the command, the CA makes an address without a scheme use TLS.
      t.regex(
        await outputWith({ QUORATE_TLS_CA: ca, QUORATE_NODES: secured.nodes[0]?.node }),
        /token-needed/,
      );
      t.regex(await outputWith({ QUORATE_NODES: '', QUORATE_NODE: 'db1' }), /Rename it to QUORATE_NODES/);
    }
  },
);
