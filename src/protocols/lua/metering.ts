/**
 * Rewrites a WebAssembly module so that it counts its own steps, like Wasmtime's fuel. A step is a function call or a loop
 * iteration, so no code can run for long without taking one. Lua's instruction hook, in contrast, is never called inside
 * a library function or the compiler.
 *
 * The format is specified in https://webassembly.github.io/spec/core/binary/.
 */

const [GLOBAL_SECTION, CODE_SECTION] = [6, 10];
const [LOOP, IF, END, BR_TABLE, CALL, GLOBAL_GET, GLOBAL_SET] = [0x03, 0x04, 0x0b, 0x0e, 0x10, 0x23, 0x24];
const [I32_CONST, F32_CONST, F64_CONST, I32_EQZ, I32_SUB] = [0x41, 0x43, 0x44, 0x45, 0x6b];
const [I32, MUTABLE, NO_RESULT, LAST_OPCODE] = [0x7f, 0x01, 0x40, 0xc4];
const HEADER_BYTES = 8;

/** The number of LEB128 operands, by opcode. */
const OPERANDS = new Uint8Array(LAST_OPCODE + 1)
  .fill(1, 0x02, 0x05) // block, loop, if
  .fill(1, 0x0c, 0x0e) // br, br_if
  .fill(1, 0x10, 0x11) // call
  .fill(2, 0x11, 0x12) // call_indirect
  .fill(1, 0x20, 0x25) // locals and globals
  .fill(2, 0x28, 0x3f) // loads and stores
  .fill(1, 0x3f, 0x43); // memory.size, memory.grow, integer constants

class WasmReader {
  readonly bytes: Uint8Array;
  at = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get isDone(): boolean {
    return this.at >= this.bytes.length;
  }

  byte(): number {
    return this.bytes[this.at++] as number;
  }

  natural(): number {
    let value = 0;
    for (let shift = 0; ; shift += 7) {
      const byte = this.byte();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
  }

  /** Reads a length and that many bytes. */
  sized(): Uint8Array {
    const length = this.natural();
    this.at += length;
    return this.bytes.subarray(this.at - length, this.at);
  }
}

function natural(value: number): number[] {
  return value < 0x80 ? [value] : [0x80 | (value & 0x7f), ...natural(value >>> 7)];
}

function sized(parts: readonly Uint8Array[]): Uint8Array[] {
  const content = Buffer.concat(parts);
  return [Uint8Array.from(natural(content.length)), content];
}

/**
 * Whenever the returned module has used up its steps, it calls the imported function with the index `refuel`, which returns
 * how many more it may take, or throws. The module must import no globals, and use only WebAssembly 1.0 instructions.
 */
export function metered(module: Uint8Array, refuel: number): Uint8Array {
  const from = new WasmReader(module.subarray(HEADER_BYTES));
  const parts = [module.subarray(0, HEADER_BYTES)];
  let step = new Uint8Array();
  while (!from.isDone) {
    const id = from.byte();
    const section = new WasmReader(from.sized());
    let content = [section.bytes];
    if (id === GLOBAL_SECTION) {
      const count = section.natural();
      const fuel = Uint8Array.of(I32, MUTABLE, I32_CONST, 0, END);
      content = [Uint8Array.from(natural(count + 1)), section.bytes.subarray(section.at), fuel];
      step = stepCode(count, refuel);
    } else if (id === CODE_SECTION) {
      content = [Uint8Array.from(natural(section.natural()))];
      while (!section.isDone) content.push(...sized(meteredFunction(section.sized(), step)));
    }
    parts.push(Uint8Array.of(id), ...sized(content));
  }
  return Buffer.concat(parts);
}

/** `if (fuel === 0) fuel = refuel(); fuel -= 1;` */
function stepCode(fuel: number, refuel: number): Uint8Array<ArrayBuffer> {
  const get = [GLOBAL_GET, ...natural(fuel)];
  const set = [GLOBAL_SET, ...natural(fuel)];
  const check = [...get, I32_EQZ, IF, NO_RESULT, CALL, ...natural(refuel), ...set, END];
  return Uint8Array.of(...check, ...get, I32_CONST, 1, I32_SUB, ...set);
}

function meteredFunction(body: Uint8Array, step: Uint8Array): Uint8Array[] {
  const from = new WasmReader(body);
  // Each declaration of locals has a count and a type.
  for (let left = 2 * from.natural(); left > 0; left -= 1) from.natural();
  const parts = [body.subarray(0, from.at), step];
  let copied = from.at;
  while (!from.isDone) {
    const opcode = from.byte();
    if (opcode > LAST_OPCODE) throw new Error(`cannot meter the WebAssembly opcode ${opcode}`);
    if (opcode === F32_CONST) from.at += 4;
    if (opcode === F64_CONST) from.at += 8;
    const operands = opcode === BR_TABLE ? from.natural() + 1 : (OPERANDS[opcode] as number);
    for (let left = operands; left > 0; left -= 1) from.natural();
    if (opcode !== LOOP) continue;
    parts.push(body.subarray(copied, from.at), step);
    copied = from.at;
  }
  return [...parts, body.subarray(copied)];
}
