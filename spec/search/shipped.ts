/**
 * Loads the production roles with their private fields exposed, by rewriting `#name` to `_name`. The search
 * must see all of a role's state, or it would treat different states as equal.
 */
import { registerHooks } from 'node:module';

/** A text patch for a file in src. `from` must occur exactly once. */
export interface Change {
  /** Relative to src, such as `paxos/reader.ts`. */
  readonly file: string;
  readonly from: string;
  readonly to: string;
}

export interface Roles {
  readonly Counter: typeof import('../../src/counter/counter.ts').Counter;
}

const SOURCES = new URL('../../src/', import.meta.url).href;
const PARAMETER = 'search';
const changes = new Map<string, readonly Change[]>();

/** The URL parameter that groups the modules of one copy of src, or null if `url` has none. */
function loadingOf(url: string | undefined): string | null {
  return url?.startsWith(SOURCES) ? new URL(url).searchParams.get(PARAMETER) : null;
}

registerHooks({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context);
    const loading = loadingOf(context.parentURL);
    if (loading === null || !resolved.url.startsWith(SOURCES)) return resolved;
    return { ...resolved, url: `${resolved.url}?${PARAMETER}=${loading}` };
  },
  load(url, context, next) {
    const loaded = next(url, context);
    const loading = loadingOf(url);
    if (loading === null) return loaded;
    const file = new URL(url).pathname.slice(new URL(SOURCES).pathname.length);
    return {
      ...loaded,
      source: exposePrivateFields(change(file, String(loaded.source), changes.get(loading) ?? [])),
    };
  },
});

export function exposePrivateFields(text: string): string {
  return text.replaceAll(/#(?=[A-Za-z])/g, '_');
}

function change(file: string, text: string, wanted: readonly Change[]): string {
  return wanted.reduce((changed, one) => {
    if (one.file !== file) return changed;
    const matches = changed.split(one.from).length - 1;
    if (matches !== 1) throw new Error(`${file} has ${matches} occurrences of: ${one.from}`);
    return changed.replace(one.from, () => one.to);
  }, text);
}

/** Each distinct `name` loads a separate copy of the modules. */
export async function loadRoles(name = 'as-shipped', wanted: readonly Change[] = []): Promise<Roles> {
  changes.set(name, wanted);
  return (await import(`${SOURCES}counter/counter.ts?${PARAMETER}=${name}`)) as Roles;
}
