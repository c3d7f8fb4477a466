import { globSync } from 'node:fs';

const ALL = ['spec/**/*.test.ts'];

/**
 * The test files that are too expensive for `npm test`, because they start many processes or try many cases. CI runs them with
 * `npm run test:extended`. Every file that is not listed here is part of `npm test`.
 */
const EXTENDED = [
  'spec/{example-apps,example-shop,examples,package}.test.ts',
  'spec/app/cli/{counters,credits,export,failover,import,leader,load,local-cluster,members,prefixes,program,quotas,restore,status,tokens,top}.test.ts',
  'spec/app/cli/bring-back.test.ts',
  'spec/{app/cli,client}/changes.test.ts',
  'spec/app/server/*.test.ts',
  'spec/app/signals.test.ts',
  'spec/base/net/sockets.test.ts',
  'spec/base/observe/{log,timing}.test.ts',
  'spec/base/runtime/ulimit.test.ts',
  'spec/bench/*.test.ts',
  'spec/billing/*.test.ts',
  'spec/challenge/artifact.test.ts',
  'spec/client/{adapters,checker,cluster,go,jobs,load,middleware,package,plans,python-and-go,runtimes}.test.ts',
  'spec/client/{billing,scenarios}/*.test.ts',
  'spec/cluster/!(many).test.ts',
  'spec/compatibility/*.test.ts',
  'spec/consensus/{assertions,standalone}.test.ts',
  'spec/consensus/cluster/addresses.test.ts',
  'spec/consensus/codec/{messages,state}.test.ts',
  'spec/consensus/engine/overload.test.ts',
  'spec/consensus/membership/{changes,repair}.test.ts',
  'spec/consensus/store/**/{bad-pages,bit-flips,check,crash,damage,disk-scrubber,exclusion,full-disk,lmdb-store,power-cut,repair,snapshot,space,witnesses}.test.ts',
  'spec/consensus/sync/{catch-up,purge}.test.ts',
  'spec/consensus/transport/{chaos,congestion,link,links,mesh,security}.test.ts',
  'spec/counter/{account-model,chosen,model,operation,scripts,state-size}.test.ts',
  'spec/counter/policy/{patterns,reload,small-container}.test.ts',
  'spec/dashboard/support.test.ts',
  'spec/gateways/*.test.ts',
  'spec/harness/*.test.ts',
  'spec/history/fake-service.test.ts',
  'spec/mutants/*.test.ts',
  'spec/protocols/http/{fast-path,generated-client,openapi,usage}.test.ts',
  'spec/protocols/resp/{clients,limiters}/*.test.ts',
  'spec/protocols/resp/{keyspace,limits,manual,policies}.test.ts',
  'spec/protocols/resp/scripts/{cache,failover}.test.ts',
  'spec/service/api/shadow.test.ts',
  'spec/service/auth/ranks.test.ts',
  'spec/service/backup/s3-requests.test.ts',
  'spec/simulation/{changes,failover,far-nodes,feed,history-entries,lifecycle,pages,partial,placement,policies,repair,runs,simulation,time}.test.ts',
  'spec/tla/*.test.ts',
  'spec/trace/{changes,corruptions,entries,failover,gaps,main,policies,scripts,simulated,terms}.test.ts',
];

const TIERS = {
  quick: [...ALL, ...globSync(EXTENDED).map((file) => `!${file}`)],
  extended: globSync(EXTENDED),
};

export default {
  // Without a tier, as in `npx ava spec/consensus/store`, every file can be selected.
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
  // This is an idle timeout: it resets whenever any test finishes. A full test can try a thousand seeds.
  timeout: process.env.QUORATE_TESTS === 'full' ? '30m' : '5m',
};
