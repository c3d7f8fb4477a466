/** A frame is a big-endian 32-bit length followed by that many bytes of payload. */

export const HEADER_BYTES = 4;

/** The peer sent something that is not a valid frame. */
export class FrameError extends Error {
  override readonly name = 'FrameError';
}

/** An empty frame, which shows that the sender is alive. */
export const HEARTBEAT: Buffer = Buffer.alloc(HEADER_BYTES);

/** Writes the payload's length into the first HEADER_BYTES of `bytes`. */
export function fillHeader(bytes: Buffer): Buffer {
  bytes.writeUInt32BE(bytes.length - HEADER_BYTES, 0);
  return bytes;
}

/** Splits a stream of chunks into frames. */
export class FrameDecoder {
  /** The incomplete frame so far. */
  #parts: Buffer[] = [];
  #buffered = 0;
  /** How many bytes must be held before the current header or frame is complete. */
  #needed = HEADER_BYTES;

  /** Returns the payloads that `chunk` completes. Throws a FrameError if one is longer than `limit`. */
  push(chunk: Buffer, limit: number): Buffer[] {
    let bytes = chunk;
    if (this.#buffered > 0) {
      this.#parts.push(Buffer.from(chunk));
      this.#buffered += chunk.length;
      if (this.#buffered < this.#needed) return [];
      bytes = Buffer.concat(this.#parts, this.#buffered);
    }
    const payloads: Buffer[] = [];
    let at = 0;
    let needed = HEADER_BYTES;
    while (bytes.length - at >= HEADER_BYTES) {
      const length = bytes.readUInt32BE(at);
      if (length > limit) throw new FrameError(`a frame has ${length} bytes, the limit is ${limit}`);
      const end = at + HEADER_BYTES + length;
      if (end > bytes.length) {
        needed += length;
        break;
      }
      payloads.push(bytes.subarray(at + HEADER_BYTES, end));
      at = end;
    }
    this.#buffered = bytes.length - at;
    this.#parts = this.#buffered > 0 ? [Buffer.from(bytes.subarray(at))] : [];
    this.#needed = needed;
    return payloads;
  }
}
