/**
 * Compares two OpenAPI documents. The libraries on npm don't fit: openapi-diff reads only version 3.0, and api-smart-diff
 * compares enums by position and accepts the removal of an optional response field.
 */

import { isDeepStrictEqual } from 'node:util';

type Direction = 'request' | 'response';

export interface Schema {
  $ref?: string;
  type?: string | string[];
  enum?: unknown[];
  const?: unknown;
  anyOf?: Schema[];
  oneOf?: Schema[];
  allOf?: Schema[];
  properties?: Record<string, Schema>;
  required?: string[];
  additionalProperties?: Schema | boolean;
  items?: Schema;
  prefixItems?: Schema[];
  [keyword: string]: unknown;
}

interface Parameter {
  name: string;
  in: string;
  required?: boolean;
  schema?: Schema;
}

interface Message {
  $ref?: string;
  required?: boolean;
  headers?: Record<string, Pick<Parameter, 'required' | 'schema'>>;
  content?: Record<string, { schema?: Schema }>;
}

export interface Operation {
  operationId?: string;
  parameters?: Parameter[];
  requestBody?: Message;
  responses: Record<string, Message>;
}

export interface Document {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema>; responses?: Record<string, Message> };
}

const PROSE = new Set(['description', 'summary', 'title', 'example', 'examples', 'tags']);
/** Shorter values are not worth a reference. */
const MIN_SHARED_LENGTH = 60;

/** The document without its prose, and with each distinct object on a line of its own. `{"$line":N}` stands for line N, from 0. */
export function compact({ paths, components }: Document): string {
  // In `properties`, a key such as `title` is the name of a field.
  const fields = new Set<unknown>();
  const text = JSON.stringify({ paths, components }, function (this: unknown, key, value) {
    if (key === 'properties' && !fields.has(this)) fields.add(value);
    return PROSE.has(key) && !fields.has(this) ? undefined : value;
  });
  const shared = new Map<string, number>();
  const share = (key: string, value: unknown) => {
    const json = JSON.stringify(value);
    if (typeof value !== 'object' || (json.length < MIN_SHARED_LENGTH && key !== '')) return value;
    if (!shared.has(json)) shared.set(json, shared.size);
    return { $line: shared.get(json) };
  };
  JSON.parse(text, share);
  return `${[...shared.keys()].join('\n')}\n`;
}

/** The inverse of `compact`, apart from the prose. */
export function expand(text: string): Document {
  const lines: unknown[] = [];
  for (const line of text.trim().split('\n'))
    lines.push(JSON.parse(line, (_, value) => (value?.$line === undefined ? value : lines[value.$line])));
  return lines.at(-1) as Document;
}

function resolve<T extends { $ref?: string }>(document: Document, value: T): T {
  if (value.$ref === undefined) return value;
  const { $ref, ...rest } = value;
  const [, , kind, name = ''] = $ref.split('/');
  const target = document.components[kind as 'schemas']?.[name];
  if (target === undefined) throw new Error(`${$ref} does not exist`);
  return resolve(document, { ...target, ...rest } as T);
}

function merge(a: Schema, b: Schema): Schema {
  const required = [...(a.required ?? []), ...(b.required ?? [])];
  return { ...a, ...b, properties: { ...a.properties, ...b.properties }, required };
}

/** Rewrites a schema as a union of schemas that have at most one type, and no references or combinators. */
function variantsOf(document: Document, schema: Schema): Schema[] {
  const { anyOf, oneOf, allOf = [], type, const: only, ...own } = resolve(document, schema);
  if (only !== undefined) own.enum = [only];
  const variants = (one: Schema) => variantsOf(document, one);
  const factors = [anyOf?.flatMap(variants), oneOf?.flatMap(variants), ...allOf.map(variants)];
  let product = type === undefined ? [own] : [type].flat().map((one): Schema => ({ ...own, type: one }));
  for (const factor of factors)
    if (factor !== undefined) product = product.flatMap((a) => factor.map((b) => merge(a, b)));
  return product;
}

function covers({ type: wide }: Schema, { type: narrow }: Schema): boolean {
  return wide === undefined || wide === narrow || (wide === 'number' && narrow === 'integer');
}

const LOWER_BOUNDS = ['minimum', 'exclusiveMinimum', 'minLength', 'minItems'];
const UPPER_BOUNDS = ['maximum', 'exclusiveMaximum', 'maxLength', 'maxItems'];

/** Any change of a pattern is reported, because we can't tell whether one includes another. */
function* keywordBreaks(old: Schema, now: Schema, direction: Direction): Generator<string> {
  const [narrow, wide] = direction === 'request' ? [old, now] : [now, old];
  const changed = (keyword: string) =>
    `has the ${keyword} ${now[keyword] ?? 'none'} instead of ${old[keyword] ?? 'none'}`;
  // A pattern says nothing about numbers, even in a schema that allows strings too.
  for (const keyword of now.type === 'integer' ? ['format'] : ['pattern', 'format'])
    if (wide[keyword] !== undefined && wide[keyword] !== narrow[keyword]) yield changed(keyword);
  for (const keyword of LOWER_BOUNDS)
    if (Number(narrow[keyword] ?? -Infinity) < Number(wide[keyword])) yield changed(keyword);
  // A response may gain enum values and exceed an old limit, but a renamed error code must not pass.
  for (const value of old.enum ?? [])
    if (now.enum?.includes(value) === false) yield `lost the value ${value}`;
  if (direction === 'response') return;
  for (const keyword of UPPER_BOUNDS)
    if (Number(old[keyword] ?? Infinity) > Number(now[keyword])) yield changed(keyword);
  if (old.enum === undefined && now.enum !== undefined) yield 'accepts only some values';
  if (old.default !== undefined && !isDeepStrictEqual(old.default, now.default)) yield changed('default');
  if (old.additionalProperties !== false && now.additionalProperties === false) yield 'rejects other fields';
}

/** A variant may have been split by its enum values, so one is lost only if all of the closest variants lack it. */
function breaksOfClosest(candidates: string[][]): string[] {
  const fewest = Math.min(...candidates.map(({ length }) => length));
  const closest = candidates.filter(({ length }) => length === fewest);
  return (closest[0] ?? []).filter(
    (change) => !change.includes(' lost the value ') || closest.every((other) => other.includes(change)),
  );
}

/** Parameters, headers and media types follow the same rules as the fields of an object. */
function objectOf(members: [string, Pick<Parameter, 'required' | 'schema'>][]): Schema {
  return {
    properties: Object.fromEntries(members.map(([name, { schema = {} }]) => [name, schema])),
    required: members.flatMap(([name, { required }]) => (required ? name : [])),
  };
}

function messageOf(document: Document, message: Message, parameters: Parameter[] = []): Schema {
  const { headers = {}, content = {}, required } = resolve(document, message);
  return objectOf([
    ...parameters.map((one): [string, Parameter] => [`${one.in}:${one.name}`, one]),
    ...Object.entries(headers).map(([name, one]): [string, typeof one] => [`header:${name}`, one]),
    ['body', { required: required === true, schema: objectOf(Object.entries(content)) }],
  ]);
}

/** Describes each change that could break a client of `before`. One in a named schema is reported once, under that name. */
export function openApiBreaks(before: Document, after: Document): string[] {
  function* compare(old: Schema, now: Schema, direction: Direction, path: string): Generator<string> {
    const name = old.$ref === now.$ref ? old.$ref?.split('/').at(-1) : undefined;
    const at = name === undefined ? path : `${direction} ${name}`;
    const [olds, nows] = [variantsOf(before, old), variantsOf(after, now)];
    const [narrow, wide] = direction === 'request' ? [olds, nows] : [nows, olds];
    for (const variant of narrow.filter((one) => !wide.some((other) => covers(other, one))))
      yield `${at} ${direction === 'request' ? 'no longer accepts' : 'can now be'} ${variant.type ?? 'anything'}`;
    for (const variant of olds) {
      const candidates = nows.filter((one) => covers(one, variant) || covers(variant, one));
      const breaks = candidates.map((one) => [...compareVariants(variant, one, direction, at)]);
      yield* breaksOfClosest(breaks);
    }
  }

  function* compareVariants(old: Schema, now: Schema, direction: Direction, at: string): Generator<string> {
    for (const change of keywordBreaks(old, now, direction)) yield `${at} ${change}`;
    for (const [name, schema] of Object.entries(old.properties ?? {})) {
      const current = now.properties?.[name];
      if (current === undefined) yield `${at}.${name} was removed`;
      else yield* compare(schema, current, direction, `${at}.${name}`);
    }
    const [sender, receiver] = direction === 'request' ? [old, now] : [now, old];
    for (const name of receiver.required ?? [])
      if (!sender.required?.includes(name) && (now.properties?.[name] || !old.properties?.[name]))
        yield `${at}.${name} is now ${direction === 'request' ? 'required' : 'optional'}`;
    if (old.items !== undefined) yield* compare(old.items, now.items ?? {}, direction, `${at}[]`);
    for (const [index, item] of (old.prefixItems ?? []).entries())
      yield* compare(item, now.prefixItems?.[index] ?? {}, direction, `${at}[${index}]`);
    if (typeof old.additionalProperties === 'object' && typeof now.additionalProperties === 'object')
      yield* compare(old.additionalProperties, now.additionalProperties, direction, `${at}.*`);
  }

  function* compareOperations(old: Operation, now: Operation | undefined, at: string): Generator<string> {
    if (now === undefined) return yield `${at} was removed`;
    // Generated clients name their methods after it.
    if (old.operationId !== now.operationId) yield `${at} has another operationId`;
    const requestOf = (document: Document, { requestBody = {}, parameters }: Operation) =>
      messageOf(document, requestBody, parameters);
    yield* compare(requestOf(before, old), requestOf(after, now), 'request', `${at} request`);
    for (const [status, response] of Object.entries(old.responses)) {
      const current = now.responses[status];
      if (current === undefined) yield `${at} ${status} was removed`;
      else
        yield* compare(messageOf(before, response), messageOf(after, current), 'response', `${at} ${status}`);
    }
  }

  const breaks = Object.entries(before.paths).flatMap(([path, operations]) =>
    Object.entries(operations).flatMap(([method, old]) => [
      ...compareOperations(old, after.paths[path]?.[method], `${method.toUpperCase()} ${path}`),
    ]),
  );
  return [...new Set(breaks)];
}
