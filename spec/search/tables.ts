/** Generates the tables in README.md, without column padding. */
import { SEARCHED } from './configurations.ts';
import { EQUAL } from './model.ts';
import { MUTANTS } from './mutants.ts';

function markdown(rows: readonly (readonly string[])[]): string {
  const [head = [], ...body] = rows.map((cells) => `| ${cells.join(' | ')} |`.replace(/ +/g, ' '));
  const line = `|${' --- |'.repeat(rows[0]?.length ?? 0)}`;
  return [head, line, ...body].join('\n');
}

export function statesTable(): string {
  return markdown([
    ['configuration', 'states', 'depth', 'always lost'],
    ...SEARCHED.map(({ configuration: { name, lost, depth: max }, states, depth }) => [
      name,
      states.toLocaleString('en'),
      max === Infinity ? `all, ${depth}` : `to ${depth}`,
      lost.join(', '),
    ]),
  ]);
}

export function mutantsTable(): string {
  return markdown([['mutant', 'length'], ...MUTANTS.map(({ name, length }) => [name, String(length)])]);
}

export function equalTable(): string {
  return markdown([
    ['overrides', 'states in Quorate.tla and in the search'],
    ...EQUAL.map(({ constants, states }) => [constants, String(states)]),
  ]);
}
