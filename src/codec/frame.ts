/** A frame is a length of four bytes, most significant first, and that many bytes of payload. */

export const HEADER_BYTES = 4;

/** The peer does not send frames. */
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

/** Cuts a stream of chunks into frames and returns their payloads. */
export class FrameDecoder {
  /** The incomplete frame so far. */
  #parts: Buffer[] = [];
  #held = 0;
  /** Bytes that complete the header or the frame that is under way. */
  #wanted = HEADER_BYTES;

  /** Returns the payloads that `chunk` completes. Throws a FrameError if one is longer than `limit`. */
  push(chunk: Buffer, limit: number): Buffer[] {
    let bytes = chunk;
    if (this.#held > 0) {
      this.#parts.push(Buffer.from(chunk));
      this.#held += chunk.length;
      if (this.#held < this.#wanted) return [];
      bytes = Buffer.concat(this.#parts, this.#held);
    }
    const payloads: Buffer[] = [];
    let at = 0;
    let wanted = HEADER_BYTES;
    while (bytes.length - at >= HEADER_BYTES) {
      const length = bytes.readUInt32BE(at);
      if (length > limit) throw new FrameError(`a frame has ${length} bytes, the limit is ${limit}`);
      const end = at + HEADER_BYTES + length;
      if (end > bytes.length) {
        wanted += length;
        break;
      }
      payloads.push(bytes.subarray(at + HEADER_BYTES, end));
      at = end;
    }
    this.#held = bytes.length - at;
    this.#parts = this.#held > 0 ? [Buffer.from(bytes.subarray(at))] : [];
    this.#wanted = wanted;
    return payloads;
  }
}
