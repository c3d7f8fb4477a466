import { globSync } from 'node:fs';

const ALL = ['spec/**/*.test.ts'];

/**
 * The test files that are too expensive for `npm test`, mostly because they start many processes. CI runs them with
 * `npm run test:extended`. Every file that is not listed here is part of `npm test`.
 */
const EXTENDED = [
  'spec/{cli,cluster-addresses,cluster-command,examples,package,signals}.test.ts',
  'spec/bench/*.test.ts',
  'spec/challenge/artifact.test.ts',
  'spec/cli/{counters,export,import,members,quotas,tokens}.test.ts',
  'spec/client/{adapters,checker,cluster,package}.test.ts',
  'spec/cluster/!(configuration|many|stock).test.ts',
  'spec/counter/chosen.test.ts',
  'spec/engine/overload.test.ts',
  'spec/example-apps.test.ts',
  'spec/harness/*.test.ts',
  'spec/mutants/*.test.ts',
  'spec/net/sockets.test.ts',
  'spec/resp/{clients,limiters}/*.test.ts',
  'spec/resp/keyspace.test.ts',
  'spec/search/{model,search}.test.ts',
  'spec/simulation/{changes,lifecycle,pages,partial,time}.test.ts',
  'spec/store/{check,crash,damage,exclusion,full-disk,power-cut}.test.ts',
  'spec/tla/tla.test.ts',
  'spec/trace/{changes,gaps}.test.ts',
  'spec/transport/{chaos,congestion,link}.test.ts',
];

const TIERS = {
  quick: [...ALL, ...globSync(EXTENDED).map((file) => `!${file}`)],
  extended: globSync(EXTENDED),
};

export default {
  // Without a tier, as in `npx ava spec/store`, every file can be selected.
  files: TIERS[process.env.QUORATE_TESTS] ?? ALL,
  // The bundler strips types with a function that Node.js marks as experimental.
  nodeArguments: ['--disable-warning=ExperimentalWarning'],
  environmentVariables: {
    // Otherwise `fetch` would send requests for local nodes to a configured HTTP proxy.
    NODE_USE_ENV_PROXY: '0',
    NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE ?? `${import.meta.dirname}/node_modules/.cache/tests`,
  },
  // Node.js strips the types itself, so no loader is needed.
  extensions: ['ts'],
  // Run each file in its own process, so that a native crash fails only that file.
  workerThreads: false,
  // CI has two cores, and many tests spend their time waiting.
  concurrency: 4,
  // This is an idle timeout: it resets whenever any test finishes.
  timeout: '5m',
};
