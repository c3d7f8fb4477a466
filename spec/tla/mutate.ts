import type { Mutation } from './mutations.ts';

/** Returns the module with the mutation applied. */
export function mutate(module: string, { name, replace }: Mutation): string {
  return replace.reduce((text, [old, by]) => {
    const found = text.split(old).length - 1;
    if (found !== 1) throw new Error(`${name}: occurs ${found} times in the module: ${JSON.stringify(old)}`);
    return text.replace(old, () => by);
  }, module);
}
