/** How a command that asks a node can fail, for scripts: see "Exit codes" in docs/reference.md. */
export const EXIT_CODES = { 'not changed': 1, refused: 2, unknown: 3 } as const;

export class Failure extends Error {
  readonly kind: keyof typeof EXIT_CODES;

  constructor(message: string, kind: keyof typeof EXIT_CODES) {
    super(message);
    this.kind = kind;
  }
}
