/** The tools that the Python and Go clients need. */
import { spawnSync } from 'node:child_process';
import { dirname, join } from 'node:path';

export const CLIENTS = join(import.meta.dirname, '../../clients');

/** Returns a Python that has these modules, or null. Debian's packages are not visible to another Python that comes first in PATH. */
export function pythonWith(...modules: string[]): string | null {
  const program = `import sys, importlib.util as u
assert sys.version_info >= (3, 10) and all(map(u.find_spec, sys.argv[1:]))
print(sys.executable)`;
  for (const python of [process.env.QUORATE_PYTHON ?? 'python3', '/usr/bin/python3']) {
    const { status, stdout } = spawnSync(python, ['-c', program, ...modules], { encoding: 'utf8' });
    if (status === 0) return stdout.trim();
  }
  return null;
}

/** A Python that can run the client. QUORATE_PYTHON chooses one, for example of another version. */
export const PYTHON = pythonWith();

/** Makes Python import the client from its sources, and leave nothing there. */
export const PYTHON_ENV = { PYTHONPATH: join(CLIENTS, 'python/src'), PYTHONDONTWRITEBYTECODE: '1' };

export const hasGo = spawnSync('go', ['version']).status === 0;

/** For a shell script, so that its `python3` can import the client. */
export const PYTHON_SETUP = `export ${Object.entries(PYTHON_ENV)
  .map(([name, value]) => `${name}='${value}'`)
  .join(' ')} PATH="${dirname(`${PYTHON}`)}:$PATH"`;
