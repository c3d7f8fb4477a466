/** `1 counter is`, `2 counters are` */
export function countersAre(count: number): string {
  return count === 1 ? '1 counter is' : `${count} counters are`;
}

/** A line on stderr that tells how far a command is. Only a terminal gets it. */
export class Progress {
  readonly #stream = process.stderr;

  /** `share`: from 0 to 1. */
  show(what: string, share: number | null = null): void {
    if (!this.#stream.isTTY) return;
    const done = Math.floor((share ?? 0) * 30);
    const bar =
      share === null ? '' : `${'█'.repeat(done)}${'░'.repeat(30 - done)} ${Math.floor(share * 100)} % `;
    this.#stream.write(`\r\x1b[K${`${bar}${what}`.slice(0, (this.#stream.columns || Infinity) - 1)}`);
  }

  /** Removes the line. */
  end(): void {
    if (this.#stream.isTTY) this.#stream.write('\r\x1b[K');
  }
}

/** Columns for people: as wide as their longest cell. */
export function table(rows: readonly (readonly string[])[]): string {
  const width = (column: number) => Math.max(...rows.map((row) => row[column]?.length ?? 0));
  return rows
    .map((row) =>
      row
        .map((cell, at) => cell.padEnd(width(at)))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}
