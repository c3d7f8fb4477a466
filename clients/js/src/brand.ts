/**
 * Makes `instanceof` accept a class's instances from every copy of the client. A program can load four: `quorate` and
 * `quorate-client` each have one as ES modules and one as CommonJS. So every exported class calls this, and none may read the
 * private fields of any instance but `this`.
 *
 * @param name The class's name, which a minifier would change if it were read from the class.
 */
export function brand(type: abstract new (...args: never) => object, name: string): void {
  // The classes are compatible within a major version.
  const mark = Symbol.for(`quorate@1.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A user's subclass inherits this method, but must not match all instances of its base class.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === 'object' && value !== null && mark in (Object.getPrototypeOf(value) ?? {});
    },
  });
}
