import { MalformedError } from '../../../src/base/bytes.ts';
import { MAX_NAME_BYTES } from '../../../src/base/limits.ts';
import { byName } from '../../../src/consensus/codec/node-table.ts';
import type { Formats } from '../../../src/consensus/codec/protocol.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';

/** The counter's formats, with every node ID spelled out. */
export const BY_NAME: Formats = { ...byName, machine: COUNTER_MACHINE };

/** A fixed table in which each of `nodes` has a small number, as on a warmed-up link. Other nodes are sent by name. */
export function numbered(nodes: readonly string[]): Formats {
  return {
    machine: COUNTER_MACHINE,
    encode(to, node) {
      to.natural(nodes.indexOf(node) + 1);
      if (!nodes.includes(node)) to.text(node);
    },
    decode(from, what) {
      const number = from.natural(what);
      const node = number === 0 ? from.text(what, MAX_NAME_BYTES) : nodes[number - 1];
      if (node === undefined) throw new MalformedError(what, `a number up to ${nodes.length}`, number);
      return node;
    },
  };
}
