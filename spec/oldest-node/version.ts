import manifest from '../../package.json' with { type: 'json' };

const range = manifest.engines.node;
const [, major, minor = '0', patch = '0'] = /^>=(\d+)(?:\.(\d+))?(?:\.(\d+))?$/.exec(range) ?? [];
if (major === undefined) throw new Error(`engines.node must have the form >=VERSION, but is ${range}`);

/** The oldest version of Node.js that `engines` allows, such as `24.9.0`. */
export const OLDEST = `${major}.${minor}.${patch}`;
