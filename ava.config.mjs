import { availableParallelism } from 'node:os';
import { filesOf } from './spec/runner/kinds.ts';

const tier = process.env.QUORATE_TESTS;

export default {
  // Without a tier, as in `npx ava spec/consensus/store`, every file can be selected.
  files: filesOf(tier),
  // The shards take longest, so they start first.
  sortTestFiles: (a, b) => b.includes('/shards/') - a.includes('/shards/') || a.localeCompare(b, 'en'),
  require: ['./spec/runner/setup.ts'],
  // The bundler strips types with a function that Node.js marks as experimental.
  nodeArguments: ['--disable-warning=ExperimentalWarning'],
  environmentVariables: {
    // Otherwise `fetch` would send requests for local nodes to a configured HTTP proxy.
    NODE_USE_ENV_PROXY: '0',
    NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE ?? `${import.meta.dirname}/node_modules/.cache/tests`,
  },
  // Node.js strips the types itself, so no loader is needed.
  extensions: ['ts'],
  // With processes instead of threads, a native crash fails only one file.
  workerThreads: false,
  // One file with a cluster keeps a core busy. More files would only add idle nodes, which use CPU too.
  concurrency: availableParallelism(),
  // This is an idle timeout: it resets whenever any test finishes. A full test can try a thousand seeds.
  timeout: tier === 'full' ? '30m' : '5m',
};
