/** Finds the mistakes in a command's environment and arguments that would otherwise go unnoticed. */
import type { Command } from 'commander';

const PREFIX = 'QUORATE_';

/** What Kubernetes sets for a Service whose name starts with "quorate", and where applications keep the nodes' addresses. */
const NOT_OURS =
  /_(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_\w+)?)$|^QUORATE_(?:REDIS|GRPC)_URL$|\d$/;

/** Words that people add to a name, or leave out of it, without meaning another setting. */
const FILLER =
  /^(?:FILE(?:NAME)?|PATH|DIR(?:ECTORY)?|FOLDER|LOCATION|BUCKET|UR[LI]|ADDR(?:ESS)?|LIST|MODE|MS|TLS|SSL)$/;

/** Their readers ignore the whitespace around a value. */
const TRIMMED = ['QUORATE_TOKEN', 'QUORATE_NODES'];

/** The variables that any command reads. The token has no option. */
export function variablesOf(program: Command): string[] {
  const declared = ({ options, commands }: Command): string[] => [
    ...options.flatMap(({ envVar }) => envVar ?? []),
    ...commands.flatMap(declared),
  ];
  return [...new Set([...declared(program), 'QUORATE_TOKEN'])];
}

/** Describes each mistake. Values are left out, because they may be secret. */
export function mistakesIn(
  environment: NodeJS.ProcessEnv,
  args: readonly string[],
  known: readonly string[],
): string[] {
  const mistakes = Object.entries(environment).flatMap(([name, value = '']) => {
    if (known.includes(name)) {
      const flaw = flawOf(TRIMMED.includes(name) ? value.trim() : value);
      return flaw === null ? [] : [`${name} ${flaw}`];
    }
    const meant = value === '' ? [] : meantBy(name, known);
    return meant.length === 0
      ? []
      : [`${name} is not a setting. Rename it to ${meant.join(' or ')}, or unset it`];
  });
  if (args.some((arg) => arg.endsWith('\r'))) mistakes.push(`an argument ${CARRIAGE_RETURN}`);
  return mistakes;
}

const CARRIAGE_RETURN =
  'ends in a carriage return. Save the file that it comes from with Unix line endings (LF instead of CRLF)';

/** What an env file can leave in a value. Taken literally, it would name a new directory. */
function flawOf(value: string): string | null {
  if (value.endsWith('\r')) return CARRIAGE_RETURN;
  if (value !== value.trim()) return 'starts or ends with whitespace. Remove it';
  if (/^(["']).*\1$/s.test(value))
    return 'has quotes in its value. Remove them, because not every env file does';
  return value.startsWith('~/') ? 'starts with "~", which only a shell expands. Write the full path' : null;
}

/** The real variables that `name` is a near miss of. Any other name is left alone, because it may belong to a script. */
function meantBy(name: string, known: readonly string[]): string[] {
  const [prefix = '', ...words] = name
    .toUpperCase()
    .split(/[^A-Z\d]+/)
    .filter(Boolean);
  if (NOT_OURS.test(name) || words.length === 0 || distance(`${prefix}_`, PREFIX) > 1) return [];
  const rest = words.join('');
  // Nothing but filler is left of it, and the nodes are what a client has a URL of.
  if (/^URLS?$/.test(rest)) return [`${PREFIX}NODES`];
  const wordsOf = (real: string) => real.slice(PREFIX.length).split('_');
  const tests = [
    (real: string[]) => real.join('') === rest,
    (real: string[]) => stemOf(real) === stemOf(words),
    (real: string[]) => distance(real.join(''), rest) <= (rest.length < 8 ? 1 : 2),
    (real: string[]) => stemOf(words).length > 4 && distance(stemOf(real), stemOf(words)) <= 1,
    // Such as QUORATE_TLS or QUORATE_LOG.
    (real: string[]) => real[0] === rest,
  ];
  const matches = tests.map((test) => known.filter((real) => test(wordsOf(real))));
  return matches.find((found) => found.length > 0) ?? [];
}

/** The same for names that differ only in plurals, filler, and the order of their words. */
function stemOf(words: readonly string[]): string {
  const stems = words
    .filter((word) => !FILLER.test(word) && !FILLER.test(word.replace(/E?S$/, '')))
    .map((word) =>
      word
        .replace(/\B(?:FILE|PATH|DIR)$/, '')
        .replace(/IES$/, 'Y')
        .replace(/S$/, '')
        .replace('CERTIFICATE', 'CERT'),
    );
  // The CA is a certificate too.
  return (stems.includes('CA') ? stems.filter((stem) => stem !== 'CERT') : stems).sort().join('');
}

/** How many insertions, deletions, substitutions and swaps of neighbors turn one text into the other. */
function distance(one: string, other: string): number {
  const rows = [Array.from({ length: other.length + 1 }, (_, column) => column)];
  const at = (row: number, column: number) => rows[row]?.[column] ?? Infinity;
  for (let row = 1; row <= one.length; row += 1) {
    const costs = [row];
    rows.push(costs);
    for (let column = 1; column <= other.length; column += 1) {
      const isSwap = one[row - 1] === other[column - 2] && one[row - 2] === other[column - 1];
      const substituted = at(row - 1, column - 1) + Number(one[row - 1] !== other[column - 1]);
      const edited = Math.min(
        at(row - 1, column),
        at(row, column - 1),
        isSwap ? at(row - 2, column - 2) : Infinity,
      );
      costs.push(Math.min(substituted, edited + 1));
    }
  }
  return at(one.length, other.length);
}

/** Makes every command but those that only print help refuse to run with such a mistake. */
export function refuseMistakes(program: Command): void {
  // This is before the command parses its options, whose errors wouldn't name the cause.
  program.hook('preSubcommand', (_, command) => {
    const args = process.argv.slice(2);
    if (['help', 'completion'].includes(command.name()) || args.includes('--help')) return;
    const mistakes = mistakesIn(process.env, args, variablesOf(program));
    if (mistakes.length > 0) program.error(mistakes.map((mistake) => `error: ${mistake}.`).join('\n'));
  });
}
