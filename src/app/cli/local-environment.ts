/** Which of a node's environment variables apply to the nodes of `quorate cluster`. All that aren't listed here do. */

const NO_BACKUPS = 'a cluster for trying things out must not add its backups to those of a real one';
const ON_LOOPBACK = 'its nodes listen only on loopback';

/** These may be meant for a real node on the same machine, so they don't keep the cluster from starting. */
const IGNORED: Readonly<Record<string, string>> = {
  QUORATE_LISTEN: `${ON_LOOPBACK}. Choose their ports with --port`,
  QUORATE_REDIS: `${ON_LOOPBACK}. Choose their ports with --redis-port`,
  QUORATE_GRPC: `${ON_LOOPBACK}. Choose their ports with --grpc-port`,
  QUORATE_ADVERTISE: ON_LOOPBACK,
  QUORATE_OPEN: ON_LOOPBACK,
  QUORATE_DATA: "that may be a real node's directory. To keep the data, pass --data",
  QUORATE_BACKUP: `${NO_BACKUPS}. To try backups, use \`quorate start\``,
  QUORATE_BACKUP_INTERVAL: 'it makes no backups',
  QUORATE_BACKUP_RETENTION: 'it makes no backups',
  QUORATE_TLS_CA: 'its nodes serve plain HTTP',
};

/** Whoever sets one of these expects a protection that the cluster doesn't have. */
const REFUSED = ['QUORATE_TOKENS', 'QUORATE_SECRET', 'QUORATE_TLS_CERT', 'QUORATE_TLS_KEY'];

/** Throws if a variable can't be ignored safely. Otherwise returns a line for each one that is ignored. */
export function ignoredVariables(environment: NodeJS.ProcessEnv, isDemo: boolean): string[] {
  const refused = REFUSED.filter((name) => environment[name]);
  if (refused.length > 0)
    throw new Error(
      `a local cluster has neither tokens nor TLS. Unset ${refused.join(' and ')}, or run the nodes with \`quorate start\``,
    );
  // `npm start` sets the policies itself.
  const replacesPolicies = isDemo && environment.npm_lifecycle_event !== 'start';
  const reasons = {
    ...IGNORED,
    ...(replacesPolicies && { QUORATE_POLICIES: '--demo has its own policies' }),
  };
  return Object.entries(reasons).flatMap(([name, reason]) =>
    environment[name] ? [`The local cluster ignores ${name}, because ${reason}.`] : [],
  );
}

export function memberEnvironment(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const applied = Object.entries(environment).filter(
    ([name]) => !(name in IGNORED || REFUSED.includes(name)),
  );
  return { QUORATE_LOG_LEVEL: 'warn', ...Object.fromEntries(applied) };
}
