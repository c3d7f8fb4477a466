import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { mistakesIn, variablesOf } from '../../../src/app/cli/environment.ts';
import { ignoredVariables, memberEnvironment } from '../../../src/app/cli/local-environment.ts';
import { program } from '../../../src/app/cli/program.ts';
import { parseOutput } from '../../../src/service/settings.ts';

const known = variablesOf(program);
const mistakes = (environment: NodeJS.ProcessEnv) => mistakesIn(environment, [], known);

test('a near miss of a variable is refused with the right name', (t) => {
  for (const [real, names] of Object.entries({
    POLICIES: 'POLICY POLICY_FILE POLICIES_PATH POLICES POLICYS',
    'TOKENS or QUORATE_TOKEN': 'TOKENS_FILE TOKEN_FILE',
    TOKENS: 'TOEKNS',
    BACKUP: 'BACKUPS BACKUP_DIR BACKUP_URL BAKCUP BACK_UP BACKUP_LOCATION',
    BACKUP_INTERVAL: 'BACKUPS_INTERVAL BACKUP_INTERVAL_MS',
    NODES: 'NODE URL URLS NODE_URLS NODE_ADDRESSES',
    DATA: 'DATA_DIR DATADIR DATA_DIRECTORY',
    LISTEN: 'LISTEN_ADDR LISTEN_ADDRESS',
    LOG_LEVEL: 'LOGLEVEL LOG',
    TLS_CA: 'CA CA_FILE CA_CERT TLS_CA_FILE SSL_CA',
    TLS_CERT: 'CERT TLS_CERTIFICATE TLS_CERT_FILE',
    SECRET: 'SECRETS SECRET_FILE',
    MINORITY: 'MINORTY MINORITY_MODE',
    ALLOW_ORIGINS: 'ALLOW_ORIGIN ALLOWED_ORIGINS',
  }))
    for (const name of names.split(' '))
      t.deepEqual(mistakes({ [`QUORATE_${name}`]: 'x' }), [
        `QUORATE_${name} is not a setting. Rename it to QUORATE_${real}, or unset it`,
      ]);
  for (const name of ['quorate_policies', 'QOURATE_POLICIES', 'QUORATE__POLICIES', '\uFEFFQUORATE_POLICIES'])
    t.regex(mistakes({ [name]: 'x' }).join(), /Rename it to QUORATE_POLICIES,/, name);
});

test("the variables of Kubernetes' Services and of other programs pass", (t) => {
  const services = ['', '_NODES', '_NODE', '_PEERS', '_REDIS', '_GRPC', '_BACKUP', '_TLS', '_DATA'];
  const tcp = ['', '_PROTO', '_PORT', '_ADDR'].map((suffix) => `PORT_7777_TCP${suffix}`);
  const links = [
    'PORT',
    'SERVICE_HOST',
    'SERVICE_PORT',
    'SERVICE_PORT_REDIS',
    'SERVICE_PORT_TCP_HTTP',
    ...tcp,
  ];
  const others = 'VERSION IMAGE HOME MODE HOST NAME ENV DIR PATH REDIS_URL ADMIN_TOKEN NODE_1 NODE1_IP'.split(
    ' ',
  );
  const names = [
    ...services.flatMap((service) => links.map((link) => `QUORATE${service}_${link}`)),
    ...others.map((name) => `QUORATE_${name}`),
    ...['QUORUM_NODES', 'QUORATE', 'NODE_OPTIONS'],
  ];
  t.deepEqual(mistakes(Object.fromEntries(names.map((name) => [name, 'x']))), []);
});

test('every variable in our own tests, examples and deployment files passes', (t) => {
  const cwd = join(import.meta.dirname, '../../..');
  const files = globSync('{bench,deploy,examples,scripts,spec}/**/*.{ts,mjs,py,go,yaml,sh,service}', { cwd });
  const names = [...files, 'package.json', '.ci/run', 'src/app/cli/run.ts']
    // These try the mistakes.
    .filter(
      (file) =>
        !/(?:environment|cli\/program|python-and-go|artifact|interfaces)(\.\w+)?\.test\.ts$/.test(file),
    )
    .flatMap((file) => readFileSync(join(cwd, file), 'utf8').match(/\bQUORATE_[A-Z_]*[A-Z]\b/g) ?? []);
  t.true(names.includes('QUORATE_SEED'));
  t.deepEqual(mistakes(Object.fromEntries(names.map((name) => [name, 'x']))), []);
});

test('what an env file leaves in a value is refused, unless its reader ignores it', (t) => {
  for (const [value, cause] of [
    ['/mnt/backups\r', /carriage return/],
    ['\r', /carriage return/],
    ['/mnt/backups ', /whitespace/],
    ['"s3://bucket/quorate"', /quotes/],
    ['~/backups', /only a shell expands/],
  ] as const)
    t.regex(mistakes({ QUORATE_BACKUP: value }).join(), cause);
  t.deepEqual(mistakes({ QUORATE_TOKEN: 'a\r', QUORATE_NODES: 'a, b\r', QUORATE_BACKUP: '' }), []);
});

test('a word for "off" is no path', (t) => {
  const parse = parseOutput('directory');
  for (const word of ['', 'off', 'OFF', 'none', 'false', 'no', '0', 'disabled', 'null'])
    t.is(parse(word), '');
  for (const word of ['on', 'true', 'Yes', '1', 'enabled']) t.throws(() => parse(word));
  t.is(parse('./off'), './off');
});

test('a local cluster applies, reports or refuses each variable of a node', (t) => {
  for (const name of known) {
    const environment = { [name]: 'x' };
    if (memberEnvironment(environment)[name] === 'x') continue;
    let said: string;
    try {
      said = ignoredVariables(environment, false).join();
    } catch (error) {
      said = String(error);
    }
    t.true(said.includes(name), name);
  }
  t.regex(ignoredVariables({ QUORATE_POLICIES: 'x' }, true).join(), /--demo has its own/);
});
