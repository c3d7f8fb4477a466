/** The 16 bytes of a UUIDv7 that was created at the Unix time `time`, in milliseconds, as a Latin-1 string. */
export function keyIdAt(time: number, seed: number): string {
  const bytes = Buffer.alloc(16);
  bytes.writeUIntBE(time, 0, 6);
  bytes.writeUInt32BE(seed, 12);
  return bytes.toString('latin1');
}

/** The same UUID in the text format of RFC 9562. */
export function uuidAt(time: number, seed: number): string {
  const hex = Buffer.from(keyIdAt(time, seed), 'latin1').toString('hex');
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-7${hex.slice(13, 16)}-8${hex.slice(17, 20)}-${hex.slice(20)}`;
}
