/** Compares the types that the npm packages export. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

const MODULES = join(import.meta.dirname, '../../node_modules');
const TSC = join(MODULES, 'typescript/bin/tsc');
const OPTIONS = [
  '--ignoreConfig',
  '--strict',
  '--exactOptionalPropertyTypes',
  '--allowImportingTsExtensions',
];
const TARGET = ['--module', 'nodenext', '--target', 'es2024', '--lib', 'esnext,dom', '--singleThreaded'];

export interface Declarations {
  /** The modules that the packages export, such as `client/src/quorate`. */
  readonly entries: readonly string[];
  /** The declarations of each module that those import. */
  readonly modules: Readonly<Record<string, string>>;
}

function inDirectory<T>(work: (directory: string) => T): T {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-types-'));
  try {
    return work(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** The fixtures of 2.0 name the modules by the paths that they had then. */
function pathOf(module: string): string {
  return module.replace(/^src\/server\//, 'src/app/server/').replace(/^client\//, 'clients/js/');
}

/** Compiles the declarations of the checkout at `root`. */
export function declarationsOf(root: string): Declarations {
  const { exports } = JSON.parse(readFileSync(join(root, 'clients/js/package.json'), 'utf8'));
  const client = Object.values<{ default?: string }>(exports).flatMap((entry) => entry.default ?? []);
  const entries = [
    ...client.map((file) => file.replace(/^.\/dist(.*)\.js$/, 'client/src$1')),
    'src/server/index',
  ];
  return inDirectory((directory) => {
    const emit = [
      '--declaration',
      '--emitDeclarationOnly',
      '--removeComments',
      '--stripInternal',
      '--noCheck',
      '--rootDir',
      '.',
    ];
    const compile = (...args: string[]) =>
      execFileSync(process.execPath, [TSC, ...OPTIONS, ...TARGET, ...emit, '--outDir', directory, ...args], {
        cwd: root,
        encoding: 'utf8',
      });
    compile(...entries.slice(0, -1).map((entry) => `${pathOf(entry)}.ts`));
    // As in tsconfig.server.json, which doesn't load the whole server either.
    compile('--noResolve', 'src/app/server/index.ts', 'src/app/server/types.ts');
    const modules: Record<string, string> = {};
    const reached = new Set(entries);
    for (const name of reached) {
      // The packages have no such markers either. See clients/js/build.mjs.
      const text = readFileSync(join(directory, `${pathOf(name)}.d.ts`), 'utf8').replaceAll(
        /^ *#private;\n/gm,
        '',
      );
      modules[name] = text;
      for (const [, path = ''] of text.matchAll(/["'](\.\/.+?)\.ts["']/g))
        reached.add(join(dirname(name), path));
    }
    return { entries, modules };
  });
}

/** One text, in which each module follows a line such as `// entry client/src/quorate`. */
export function formatDeclarations({ entries, modules }: Declarations): string {
  return Object.entries(modules)
    .map(([name, text]) => `// ${entries.includes(name) ? 'entry' : 'module'} ${name}\n${text}`)
    .join('');
}

export function parseDeclarations(text: string): Declarations {
  const parts = [...text.matchAll(/^\/\/ (entry|module) (.+)\n((?:(?!\/\/ ).*\n)*)/gm)];
  return {
    entries: parts.flatMap(([, kind, name = '']) => (kind === 'entry' ? name : [])),
    modules: Object.fromEntries(parts.map(([, , name, module]) => [name, module])),
  };
}

/** The names of the types that a module declares or re-exports, each with the arguments that it needs. */
function typesIn(module: string, { modules }: Declarations): string[] {
  const text = modules[module] ?? '';
  const declared = [...text.matchAll(/^export (?:interface|type) (\w+)/gm)].map(([, name = '']) => name);
  const reexported = [...text.matchAll(/^export (type )?\{(.+)\}/gm)].flatMap(
    ([, isType, list = '']) => list.match(isType ? /\w+(?=,| $)/g : /(?<=type )\w+/g) ?? [],
  );
  const all = Object.values(modules).join('');
  return [...declared, ...reexported].map((name) => {
    const [, list = ''] = new RegExp(`^export \\w+ ${name}<(.+?)> (?:[{=]|extends)`, 'm').exec(all) ?? [];
    const required = list.split(', ').filter((parameter) => parameter !== '' && !parameter.includes(' = '));
    return required.length === 0 ? name : `${name}<${required.map(() => 'any')}>`;
  });
}

/** A module that fails to compile for each break of `entry`, with an error that lists the messages. */
function checkOf(entry: string, before: Declarations): string {
  const lines = [
    `import type { Breaks } from './breaks.ts';`,
    `import type * as Old from './old/${entry}.ts';`,
    `import type * as New from './new/${entry}.ts';`,
    'declare function check(messages: never): void;',
    // Without the suffix, tsc would print the name of a union instead of its members.
    `declare function messagesOf<T>(): \`\${T & string}!\`;`,
    `check(messagesOf<Breaks<typeof Old, typeof New, '${entry}'>>());`,
    ...typesIn(entry, before).map(
      (type) => `check(messagesOf<Breaks<Old.${type}, New.${type}, '${entry}.${type}', 'any'>>());`,
    ),
  ];
  return lines.join('\n');
}

/** Describes each change that could keep a program for `before` from compiling. */
export function typeBreaks(before: Declarations, after: Declarations): string[] {
  return inDirectory((directory) => {
    const write = (path: string, text: string) => {
      mkdirSync(dirname(join(directory, path)), { recursive: true });
      writeFileSync(join(directory, path), text);
      return path;
    };
    symlinkSync(MODULES, join(directory, 'node_modules'));
    write('package.json', '{ "type": "module" }');
    write('breaks.ts', readFileSync(join(import.meta.dirname, 'breaks.ts'), 'utf8'));
    for (const [name, text] of Object.entries(after.modules)) write(`new/${name}.d.ts`, text);
    // A program passes an adapter the client that it has upgraded along with it.
    for (const [name, text] of Object.entries(before.modules))
      write(`old/${name}.d.ts`, text.replace("'./quorate.ts'", "'../../../new/client/src/quorate.ts'"));
    const checks = before.entries.map((entry, index) => write(`${index}.ts`, checkOf(entry, before)));
    const flags = ['--noEmit', '--skipLibCheck', '--noErrorTruncation', '--pretty', 'false'];
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [TSC, ...OPTIONS, ...TARGET, ...flags, ...checks],
      {
        cwd: directory,
        encoding: 'utf8',
      },
    );
    const errors = stdout.match(/(?<=error TS\d+: ).*/g) ?? [];
    if (status !== 0 && errors.length === 0) throw new Error(`tsc failed: ${stdout}${stderr}`);
    const messages = errors.flatMap((error) =>
      error.startsWith('Argument of type \'"')
        ? [...error.matchAll(/"(.+?)!"/g)].map(([, message = '']) => message)
        : error.replaceAll(`${directory}/`, ''),
    );
    // A missing export has an error of its own, and makes the messages `any`.
    const isEcho = (message: string) => message.includes('{any}!') && stdout.includes('no exported member');
    return [...new Set(messages)].filter((message) => !isEcho(message)).sort();
  });
}
