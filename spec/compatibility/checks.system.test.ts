/** Each comparison reports every kind of break, and no additions. */
import test from 'ava';
import { Command, Option } from 'commander';
import { commandsOf, nameBreaks } from './names.ts';
import { compact, expand, openApiBreaks } from './openapi.ts';
import { typeBreaks } from './types.ts';

/** Replaces a text, which must be there. */
function edit(text: string, from: string, to: string): string {
  if (!text.includes(from)) throw new Error(`${from} is missing`);
  return text.replace(from, to);
}

const DOCUMENT = `{
  "paths": {"/a": {"post": {
    "operationId": "add",
    "parameters": [{"name": "mode", "in": "query", "schema": {"enum": ["x", "y"], "default": "x"}}],
    "requestBody": {"content": {"application/json": {"schema": {"type": "object", "properties": {
      "amount": {"anyOf": [{"type": "integer", "minimum": 0, "maximum": 9}, {"type": "string", "pattern": "^1$"}]},
      "note": {"type": "string"}}}}}},
    "responses": {
      "409": {},
      "200": {
        "headers": {"Slot": {"schema": {"type": "string", "format": "uuid"}}},
        "content": {"text/plain": {}, "application/json": {"schema": {"$ref": "#/components/schemas/Sum"}}}}}}}},
  "components": {"schemas": {"Sum": {"allOf": [{"type": "object", "required": ["value"], "properties": {
    "value": {"type": "number"}, "title": {}, "codes": {"type": "array", "items": {"enum": ["p", "q"]}}}}]}}}
}`;

test('the comparison of OpenAPI documents reports breaks, but not additions', (t) => {
  const parse = (text: string) => expand(compact(JSON.parse(text)));
  const body = 'POST /a request.body.application/json';
  for (const [from, to, ...expected] of [
    ['"/a"', '"/b"', 'POST /a was removed'],
    ['"post"', '"put"', 'POST /a was removed'],
    ['"add"', '"sum"', 'POST /a has another operationId'],
    ['"mode"', '"kind"', 'POST /a request.query:mode was removed'],
    ['"in": "query"', '"in": "query", "required": true', 'POST /a request.query:mode is now required'],
    [
      '"parameters": [',
      '"parameters": [{"name": "n", "in": "header", "required": true},',
      'POST /a request.header:n is now required',
    ],
    ['["x", "y"]', '["x"]', 'POST /a request.query:mode lost the value y'],
    ['"default": "x"', '"default": "y"', 'POST /a request.query:mode has the default y instead of x'],
    ['"requestBody": {', '"requestBody": {"required": true,', 'POST /a request.body is now required'],
    ['"type": "object",', '"type": "object", "required": ["note"],', `${body}.note is now required`],
    ['"type": "object",', '"type": "object", "additionalProperties": false,', `${body} rejects other fields`],
    ['"note"', '"memo"', `${body}.note was removed`],
    ['"note": {', '"note": {"enum": ["a"],', `${body}.note accepts only some values`],
    ['"note": {', '"note": {"maxLength": 5,', `${body}.note has the maxLength 5 instead of none`],
    ['"integer"', '"boolean"', `${body}.amount no longer accepts integer`],
    ['"minimum": 0', '"minimum": 1', `${body}.amount has the minimum 1 instead of 0`],
    ['"maximum": 9', '"maximum": 8', `${body}.amount has the maximum 8 instead of 9`],
    ['^1$', '^2$', `${body}.amount has the pattern ^2$ instead of ^1$`],
    ['"409"', '"422"', 'POST /a 409 was removed'],
    ['"Slot"', '"Order"', 'POST /a 200.header:Slot was removed'],
    [', "format": "uuid"', '', 'POST /a 200.header:Slot has the format none instead of uuid'],
    ['"text/plain": {},', '', 'POST /a 200.body.text/plain was removed'],
    ['"title": {},', '', 'response Sum.title was removed'],
    ['["value"]', '[]', 'response Sum.value is now optional'],
    ['"number"', '["number", "null"]', 'response Sum.value can now be null'],
    ['["p", "q"]', '["p", "r"]', 'response Sum.codes[] lost the value q'],

    ['"paths": {', '"paths": {"/new": {},'],
    ['"parameters": [', '"parameters": [{"name": "n", "in": "query"},'],
    ['["x", "y"]', '["z", "y", "x"]'],
    ['{"enum": ["x", "y"],', '{"oneOf": [{"const": "x"}, {"const": "y"}],'],
    ['"integer", "minimum": 0, "maximum": 9', '"number"'],
    ['"409": {},', '"409": {}, "503": {},'],
    ['["value"], "properties": {', '["value", "more"], "properties": {"more": {},'],
    ['"number"', '"integer"'],
    ['["p", "q"]', '["o", "p", "q"]'],
  ] as [string, string, ...string[]][])
    t.deepEqual(
      openApiBreaks(parse(DOCUMENT), parse(edit(DOCUMENT, from, to))),
      expected,
      `${from} to ${to}`,
    );
});

const MODULE = `
export interface Options { readonly max?: number | bigint; readonly rate?: { count: number; burst?: number } }
export interface Added { readonly value: bigint; readonly plan?: string }
export type Work<T> = (holding: { report(amount: number | bigint): void }) => T;
export type Hook<Args extends unknown[], T, S = string> = (...args: Args) => T | S;
export interface Unused { readonly unit: 'day' }
export declare function parse(text: string): Date;
export declare class Client {
  constructor(settings: { nodes: string[]; token?: string });
  add<S extends string = string>(name: S, amount: number | bigint, options?: Options): Promise<Added>;
  list(prefix?: string): AsyncGenerator<{ name: string; ttl?: number }>;
  run<T>(work: Work<T>): Promise<T>;
  stop(): void;
}`;

const TYPE_CHANGES: [from: string, to: string, expected: RegExp | null][] = [
  ['function parse', 'function read', /\.parse was removed/],
  ['interface Unused', 'interface Other', /no exported member 'Unused'/],
  ["'day'", "'week'", /\.Unused.unit is incompatible/],
  ['stop(): void;', '', /\.Client\(\).stop was removed/],
  ['; token?: string', '', /\.Client\(0\).token was removed/],
  ['token?:', 'token:', /\.Client\(0\).token accepts less/],
  ['nodes:', 'region: string; nodes:', /\.Client\(0\) accepts less/],
  ['S, amount: number | bigint', 'S, amount: bigint', /\.add\(1\) accepts less/],
  ['max?: number | bigint', 'max?: bigint', /\.add\(2\).max accepts less/],
  ['; burst?: number', '', /\.add\(2\).rate.burst was removed/],
  ['prefix?: string', '', /\.list\(0\) was removed/],
  ['stop()', 'stop(force: boolean)', /\.stop returns something else/],
  ['value: bigint', 'value: bigint | null', /\.add\(\).value returns something else/],
  ['; readonly plan?: string', '', /\.add\(\).plan was removed/],
  ['; ttl?: number', '', /\.list\(\).ttl was removed/],
  ['report(amount: number | bigint', 'report(amount: number', /\.run\(0\)\(0\).report\(0\) accepts less/],
  ['nodes: string[]; token?: string', 'urls?: string[]', /\.nodes was removed\n.*\.token was removed/],
  ['): Date', '): string', /\.parse\(\) returns something else/],

  ['stop(): void;', 'stop(force?: boolean): void; start(): void;', null],
  ['max?: number | bigint;', 'max?: number | bigint | null; min?: number;', null],
  ['value: bigint;', 'value: bigint; slot: string;', null],
  ['holding: {', 'holding: { id: string;', null],
  ['export type', 'export declare class Blocked {}\nexport type', null],
];

test('the comparison of types reports breaks, but not additions', (t) => {
  // One module per change, so that the compiler runs only once.
  const entries = TYPE_CHANGES.map((_, index) => `case${index}_`);
  const declarations = (texts: string[]) => ({
    entries,
    modules: Object.fromEntries(texts.map((text, index) => [entries[index], text])),
  });
  const breaks = typeBreaks(
    declarations(TYPE_CHANGES.map(() => MODULE)),
    declarations(TYPE_CHANGES.map(([from, to]) => edit(MODULE, from, to))),
  );
  t.deepEqual(
    breaks.filter((message) => !message.includes('case')),
    [],
  );
  for (const [index, [from, to, expected]] of TYPE_CHANGES.entries()) {
    const own = breaks.filter((message) => message.includes(`case${index}_`));
    t.regex(own.join('\n'), expected ?? /^$/, `${from} to ${to}`);
  }
});

test('the comparison of command lines reports breaks, but not additions', (t) => {
  const mode = (flags = '-m, --mode <mode>') =>
    new Option(flags).env('MODE').choices(['a', 'b']).default('a');
  const add = ({ name = 'add', args = '<name> [amount]', options = [mode(), new Option('--json')] } = {}) => {
    const program = new Command('q');
    const command = program.command(name).arguments(args);
    for (const option of options) command.addOption(option);
    return commandsOf(program);
  };
  const withMode = (option: Option) => add({ options: [option, new Option('--json')] });
  const withOption = (option: Option) => add({ options: [mode(), new Option('--json'), option] });
  for (const [after, ...expected] of [
    [add({ args: '<name>' }), 'q add $2 was removed'],
    [add({ args: '<name> <amount>' }), 'q add $2 is now required'],
    [add({ options: [mode()] }), 'q add --json was removed'],
    [add({ options: [mode(), new Option('--json <style>')] }), 'q add --json lost: no value'],
    [withMode(mode('--mode <mode>')), 'q add --mode lost: alias -m'],
    [withMode(mode().env('KIND')), 'q add --mode lost: variable MODE'],
    [withMode(mode().choices(['a'])), 'q add --mode lost: value b'],
    [withMode(mode().default('b')), 'q add --mode lost: default a'],
    [withOption(new Option('--id <id>').makeOptionMandatory()), 'q add --id is now required'],

    [add({ args: '[name] [amount] [unit]' })],
    [withMode(mode().choices(['a', 'b', 'c']))],
    [withOption(new Option('--id <id>'))],
    [{ ...add({ name: 'sub' }), ...add() }],
  ] as const)
    t.deepEqual(nameBreaks(add(), after), expected);
  t.is(nameBreaks(add(), add({ name: 'sum' }))[0], 'q add was removed');
});

test('the comparison of metrics reports breaks, but not additions', (t) => {
  const before = { up: ['type gauge', 'label peer'] };
  t.deepEqual(nameBreaks(before, { link_up: before.up }), ['up was removed']);
  t.deepEqual(nameBreaks(before, { up: ['type counter', 'label peer'] }), ['up lost: type gauge']);
  t.deepEqual(nameBreaks(before, { up: ['type gauge', 'label node'] }), ['up lost: label peer']);
  t.deepEqual(nameBreaks(before, { up: [...before.up, 'label zone'], down: [] }), []);
});
