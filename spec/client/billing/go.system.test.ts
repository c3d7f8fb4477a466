/** The Go client's middleware under net/http, and in Debian's echo and chi. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { needing } from '../../needs.ts';
import { CLIENTS, hasGo } from '../toolchains.ts';
import { testBilling } from './runner.ts';

const DEBIAN = '/usr/share/gocode';
const hasFrameworks = ['labstack/echo', 'go-chi/chi'].every((one) =>
  existsSync(`${DEBIAN}/src/github.com/${one}`),
);

if (!hasGo || !hasFrameworks)
  needing({ Go: hasGo, "Debian's echo and chi": hasFrameworks }, test)('Go bills by the table', () => {});
else {
  const directory = await createDirectory();
  // Debian's packages are for GOPATH mode.
  mkdirSync(join(directory, 'src/quorate.example'), { recursive: true });
  symlinkSync(join(CLIENTS, 'go'), join(directory, 'src/quorate.example/quorate'));
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: `${directory}:${DEBIAN}` };
  const program = join(directory, 'app');
  execFileSync('go', ['build', '-buildvcs=false', '-o', program], {
    cwd: join(import.meta.dirname, 'go'),
    env,
  });

  const common = ['background', 'websocket', 'hijack', 'timeout'] as const;
  const app = (name: string) => ({ command: `exec '${program}' ${name}`, features: common });
  const withInterim = (name: string) => ({ ...app(name), features: [...common, 'interim'] as const });
  await testBilling({
    'net/http': withInterim('plain'),
    'net/http behind a writer that offers only Unwrap': withInterim('unwrap'),
    // The writers of these two take an interim status for the final one.
    chi: app('chi'),
    echo: app('echo'),
  });
  test.after.always(() => rmSync(directory, { recursive: true }));
}
