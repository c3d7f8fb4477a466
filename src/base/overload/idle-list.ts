/** An element of a circular, doubly linked list. One that isn't listed links to itself. */
class Link<T> {
  readonly item: T;
  since = 0;
  previous: Link<T> = this;
  next: Link<T> = this;

  constructor(item: T) {
    this.item = item;
  }
}

/**
 * The connections that are idle, longest idle first. Each request takes one out and puts it back. In a Map, that would keep
 * allocating new tables in V8's old generation, and the resulting full collections stall a small node.
 */
export class IdleList<T> {
  readonly #links = new Map<T, Link<T>>();
  /** Comes before the first element and after the last one. */
  readonly #head = new Link(null as T);

  /** The number of items that it keeps, including busy ones. */
  get size(): number {
    return this.#links.size;
  }

  /** Lists `item` last. `since` must never decrease. */
  idle(item: T, since: number): void {
    let link = this.#links.get(item);
    if (link === undefined) {
      link = new Link(item);
      this.#links.set(item, link);
    }
    unlink(link);
    link.since = since;
    link.previous = this.#head.previous;
    link.next = this.#head;
    link.previous.next = link;
    link.next.previous = link;
  }

  busy(item: T): void {
    const link = this.#links.get(item);
    if (link !== undefined) unlink(link);
  }

  /** Call this for each item that is gone, even if it is busy. */
  forget(item: T): void {
    this.busy(item);
    this.#links.delete(item);
  }

  /** The longest-idle item that `matches`, among those that became idle at or before `latest`. */
  find(latest: number, matches: (item: T) => boolean): T | null {
    for (let link = this.#head.next; link !== this.#head && link.since <= latest; link = link.next)
      if (matches(link.item)) return link.item;
    return null;
  }
}

function unlink<T>(link: Link<T>): void {
  link.previous.next = link.next;
  link.next.previous = link.previous;
  link.previous = link;
  link.next = link;
}
