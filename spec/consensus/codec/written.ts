import { ByteWriter } from '../../../src/base/bytes.ts';

export function written(write: (to: ByteWriter) => void): Buffer {
  const to = new ByteWriter().begin();
  write(to);
  return to.written;
}

/** Encodes numbers as naturals and strings as text, and copies Buffers unchanged. */
export function fields(...values: readonly (number | string | Buffer)[]): Buffer {
  return Buffer.concat(
    values.map((value) => {
      if (typeof value === 'number') return written((to) => to.natural(value));
      return typeof value === 'string' ? written((to) => to.text(value)) : value;
    }),
  );
}
