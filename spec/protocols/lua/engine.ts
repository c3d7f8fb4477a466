import { readFileSync } from 'node:fs';
import { compileEngine, LimitExceeded } from '../../../src/protocols/lua/machine.ts';
import { type Library, Sandbox } from '../../../src/protocols/lua/sandbox.ts';

export const ENGINE = compileEngine(
  readFileSync(new URL(import.meta.resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'))),
);

/**
 * Returns a function that runs scripts in one sandbox, each with at most `maxSteps`. It returns the script's string or
 * number, its error message, or the limit that it exceeded.
 */
export function sandboxWith(
  maxSteps = 1e8,
  libraries: Record<string, Library> = {},
): (source: string) => string {
  let steps = 0;
  const spend = (more: number) => {
    steps += more;
    if (steps > maxSteps) throw new LimitExceeded('time');
  };
  const sandbox = new Sandbox(ENGINE, libraries, { heapBytes: 16_777_216, spend });
  return (source) => {
    steps = 0;
    try {
      const outcome = sandbox.run({ id: source, source }, ['k'], ['a'], (lua, L) => lua.stringAt(L, -1));
      return outcome.type === 'returned' ? outcome.value : outcome.message.replace('ERR user_script:1: ', '');
    } catch (thrown) {
      if (thrown instanceof LimitExceeded) return `${thrown.limit} limit`;
      throw thrown;
    }
  };
}
