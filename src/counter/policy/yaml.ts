/** What the policy file needs from YAML beyond parsing it: the positions of mistakes, and help where its syntax surprises people. */
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  type Scalar,
  visit,
  type YAMLError,
  type YAMLMap,
  type YAMLSeq,
} from 'yaml';
import { quote } from '../../base/observe/quote.ts';

export type Path = readonly PropertyKey[];

/** A mistake in the file, at a path or at an offset in the text. */
export class Mistake extends Error {
  readonly place: Path | number;

  constructor(place: Path | number, message: string) {
    super(message);
    this.place = place;
  }
}

/** Also finds the mistakes that the conversion to JavaScript would hide, or report without a position, and rejoins split numbers. */
export function checkSyntax(document: Document, text: string): void {
  const [error] = [...document.errors, ...document.warnings];
  if (error !== undefined) throw new Mistake(error.pos[0], messageOf(error, text));
  const anchors = new Map<string, unknown>();
  const merges: unknown[] = [];
  visit(document, {
    Node(_, node) {
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
      if (isAlias(node) && !anchors.has(node.source))
        throw new Mistake(
          startOf(node),
          quotingAdvice(text, startOf(node)) ?? `unknown anchor ${quote(node.source)}`,
        );
      if (!isMap(node)) return;
      rejoinNumbers(node);
      const names = new Set<string>();
      for (const { key, value } of node.items) {
        const name = isScalar(key) ? key.source : undefined;
        const at = startOf(key ?? node);
        if (name === undefined || name === '__proto__') throw new Mistake(at, 'a key must be a name');
        if (names.has(name)) throw new Mistake(at, `${quote(name)} is given twice`);
        // A forgotten prefix would otherwise match every counter.
        if (value === null || (isScalar(value) && value.type === 'PLAIN' && !value.source))
          throw new Mistake(
            at,
            quotingAdvice(text, at) ??
              `${quote(name)} has no value${node.flow && /^[0-9]/.test(name) ? SPLIT_NUMBER : ''}`,
          );
        if (name === '<<') merges.push(isSeq(value) ? value.items : value);
        names.add(name);
      }
    },
  });
  for (const source of merges.flat())
    if (!isMap(isAlias(source) ? anchors.get(source.source) : source))
      throw new Mistake(startOf(source), '<< can only merge mappings');
}

const SPLIT_NUMBER = '. Between braces, a comma ends a value; amounts are integers, like 1500 or 1,500';

function messageOf({ code, message, pos }: YAMLError, text: string): string {
  if (code === 'MULTIPLE_DOCS') return 'the file must have only one YAML document';
  if (lineAt(text, pos[0]).includes('\u00a0')) return 'this line has a non-breaking space; type a plain one';
  return quotingAdvice(text, pos[0]) ?? message;
}

function lineAt(text: string, offset: number): string {
  return text.slice(text.lastIndexOf('\n', offset - 1) + 1).split('\n', 1)[0] ?? '';
}

/** A rule without quotes that starts with one of YAML's indicators, or ends with a colon. */
const UNQUOTED_RULE = /\b(prefix|name): +([*&!%@`#|>{][^\s,]*|[^\s,"'[]*:(?=[\s,}]|$))/;

/** How to quote the rule in the line at `offset`, if it needs that. */
function quotingAdvice(text: string, offset: number): string | null {
  const [, field, value] = UNQUOTED_RULE.exec(lineAt(text, offset)) ?? [];
  if (value === undefined) return null;
  return `YAML gives ${quote(value)} a meaning of its own, so put it in quotes: ${field}: ${quote(value)}`;
}

/** Between braces or brackets, YAML splits `10,000/month` at its comma. The parts are never valid, so this puts them back together. */
function rejoinNumbers(map: YAMLMap): void {
  let previous: unknown;
  map.items = map.items.filter(({ key, value }) => {
    if (value === null && rejoined(previous, key)) return false;
    previous = value;
    // Other lists can have bare numbers as items.
    if (isScalar(key) && key.value === 'limit' && isSeq(value)) rejoinItems(value);
    return true;
  });
}

function rejoinItems(list: YAMLSeq): void {
  let previous: unknown;
  list.items = list.items.filter((item) => {
    if (rejoined(previous, item)) return false;
    previous = item;
    return true;
  });
}

const isPlain = (node: unknown): node is Scalar.Parsed => isScalar(node) && node.type === 'PLAIN';

/** Appends `next` to `first` if it continues a number that `first` ends with, and only a comma is between them. */
function rejoined(first: unknown, next: unknown): boolean {
  if (!isPlain(first) || !isPlain(next) || first.range[1] + 1 !== next.range[0]) return false;
  if (!/(?:^|\/)[0-9][0-9,]*$/.test(first.source) || !/^[0-9]{3}(?![0-9])/.test(next.source)) return false;
  first.source = `${first.source},${next.source}`;
  first.value = first.source;
  first.range[1] = next.range[1];
  return true;
}

function startOf(node: unknown): number {
  return (isNode(node) ? node.range?.[0] : undefined) ?? 0;
}

/** Where the last part of `path` that is in the text starts. The rest may be missing, inherited or behind an alias. */
export function offsetOf({ contents }: Document, path: Path): number {
  let node: unknown = contents;
  let offset = startOf(node);
  for (const step of path) {
    const pair = isMap(node) ? node.items.find(({ key }) => isScalar(key) && key.value === step) : undefined;
    node = isSeq(node) ? node.items[Number(step)] : pair?.value;
    if (node === undefined) break;
    offset = startOf(pair?.key ?? node);
  }
  return offset;
}
