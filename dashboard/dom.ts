/** A minimal virtual DOM. It patches only what changed, which preserves focus, selections and typed text. */
import { digits } from './format.ts';

type Value = string | number | boolean | null | ((event: never) => void);
type Attributes = Readonly<Record<string, Value>>;
export type Child = VirtualElement | string | number | null | readonly Child[];

interface VirtualElement {
  readonly tag: string;
  readonly attributes: Attributes;
  readonly children: readonly Child[];
}

/** Describes an element. Null and false attributes are omitted, and those that start with `on` are event listeners. */
export function h(tag: string, attributes: Attributes = {}, ...children: readonly Child[]): VirtualElement {
  return { tag, attributes, children };
}

/** A table whose first column names the rows, and whose other columns are aligned to the right. On a phone, each row is a card. */
export function textTable(headings: readonly string[], rows: readonly (readonly Child[])[]): Child {
  const heading = (text: string, at: number) =>
    h('th', { class: at === 0 ? 'name' : 'number', scope: 'col' }, text);
  const cell = (content: Child, at: number) =>
    at === 0
      ? h('th', { class: 'name', scope: 'row' }, content)
      : h('td', { class: 'number', 'data-label': headings[at] || null }, content);
  return h(
    'table',
    { class: 'meters' },
    h('thead', {}, h('tr', {}, headings.map(heading))),
    h(
      'tbody',
      {},
      rows.map((cells) => h('tr', {}, cells.map(cell))),
    ),
  );
}

/** A longer number may not fit in its column. */
const MAX_UNBROKEN_LENGTH = 12;

/** Formats a value. It stays on one line, unless it is so long that it may have to wrap after a thousands separator. */
export function wrappable(value: string | null): Child {
  if (value === null) return '–';
  const text = digits(value);
  if (text.replaceAll(',', '').length <= MAX_UNBROKEN_LENGTH) return h('span', { class: 'amount' }, text);
  return text.split(/(?<=,)/).map((group) => [group, h('wbr')]);
}

/** Marks figures that come from a copy that may have missed writes. */
export const STALE_MARK = h('small', { class: 'stale' }, 'may be stale');

/** Patches the content of `parent` to match `children`. */
export function render(parent: Element, ...children: readonly Child[]): void {
  const desired = flatten(children);
  for (const [index, child] of desired.entries()) {
    const existing = parent.childNodes[index];
    const patched = typeof child === 'object' ? element(parent, existing, child) : text(existing, `${child}`);
    if (existing === undefined) parent.append(patched);
    else if (existing !== patched) existing.replaceWith(patched);
  }
  while (parent.childNodes.length > desired.length) parent.lastChild?.remove();
}

function flatten(children: readonly Child[]): (VirtualElement | string | number)[] {
  return children.flatMap((child) => {
    if (child === null) return [];
    return isList(child) ? flatten(child) : [child];
  });
}

function isList(child: Child): child is readonly Child[] {
  return Array.isArray(child);
}

function text(existing: Node | undefined, data: string): Text {
  if (!(existing instanceof Text)) return new Text(data);
  if (existing.data !== data) existing.data = data;
  return existing;
}

function element(
  parent: Element,
  existing: Node | undefined,
  { tag, attributes, children }: VirtualElement,
): Element {
  const namespace = tag === 'svg' ? 'http://www.w3.org/2000/svg' : parent.namespaceURI;
  const isReusable = existing instanceof Element && existing.localName === tag;
  const result = isReusable ? existing : document.createElementNS(namespace, tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) Object.assign(result, { [name]: value });
    else if (value === null || value === false) result.removeAttribute(name);
    else if (result.getAttribute(name) !== `${value}`) result.setAttribute(name, `${value}`);
  }
  // The browser sets `open` when the user expands an element.
  for (const name of result.getAttributeNames())
    if (!(name in attributes) && name !== 'open') result.removeAttribute(name);
  render(result, ...children);
  return result;
}
