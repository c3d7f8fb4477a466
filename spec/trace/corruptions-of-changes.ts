import { type Case, change, type Forged, hasVote, text } from './forgery.ts';

const isLater = (id: unknown) => /^\d+:/.test(text(id));

/** The configuration in effect at index `position` of the trace. */
function viewAt(lines: readonly Forged[], position: number) {
  return lines.findLast((line, at) => at < position && line.event === 'entered');
}

/** The event at which a node enters epoch 2 with the members that it then uses for a counter. */
function actsIn2(lines: readonly Forged[]): Forged | undefined {
  return lines.find((line, at) => {
    const next = lines
      .slice(at + 1)
      .find(({ event, counter }) => event === 'entered' || counter !== undefined);
    return line.event === 'entered' && line.epoch === 2 && next?.counter !== undefined;
  });
}

/** Corruptions of membership change events. */
export const corruptions: readonly Case[] = [
  [
    'an epoch with different members',
    (lines, _, all) => {
      const entered = actsIn2(lines);
      const isShared = [...all.values()].filter((each) => actsIn2(each) !== undefined).length > 1;
      if (entered === undefined || !isShared) return false;
      Object.assign(entered, { nodes: [...(entered.nodes as string[]), 'x'] });
      return true;
    },
    /all nodes agree on the members/,
  ],
  [
    'a counter is transferred without its vote',
    change(
      'writing',
      (line) => text(line.promise).endsWith(':0.') && hasVote(line),
      () => ({ vote: null }),
    ),
    /votes chosen in earlier epochs are transferred/,
  ],
  [
    'a vote is hidden from a node that is transferring the counter',
    change('transferReply', hasVote, () => ({ vote: null })),
    /votes chosen in earlier epochs are transferred|an acceptor reports its highest vote/,
  ],
  [
    'a vote is accepted after the node has reported its state in a later epoch',
    (lines, node, all) => {
      const index = lines.findIndex(
        ({ event, vote, counter }, position) =>
          event === 'promise' &&
          vote === null &&
          lines.some((line, at) => at > position && line.event === 'accepted' && line.counter === counter),
      );
      const promise = lines[index];
      const entered = lines.find((line) => line.event === 'entered' && Number(line.epoch) > 1);
      if (promise === undefined || entered === undefined) return false;
      const { incarnation, clock, counter } = promise;
      const to = [...all.keys()].find((other) => other !== node);
      const reply = { event: 'transferReply', to, vote: null, chosen: null, isTransferred: false };
      const head = { node, incarnation, number: 0, clock };
      lines.splice(index + 1, 0, { ...entered, ...head }, {
        ...head,
        counter,
        ...reply,
      } as unknown as Forged);
      return true;
    },
    /a node accepts no vote from an earlier epoch after replying to a transfer/,
  ],
  [
    'a ballot in a closed epoch',
    change(
      'prepare',
      (line) => isLater(line.ballot),
      ({ ballot }) => ({ ballot: text(ballot).replace(/^\d+:/, '') }),
    ),
    /a ballot belongs to the current epoch/,
  ],
  [
    'a leader elected by former voters',
    (lines, _node, all) => {
      const index = lines.findIndex((line) => line.event === 'elected' && isLater(line.ballot));
      const voters = viewAt(lines, index)?.nodes as readonly string[] | undefined;
      if (voters === undefined) return false;
      const promised = [...all.keys()].filter((node) => !voters.includes(node));
      Object.assign(lines[index] ?? {}, { promised });
      return true;
    },
    /a majority is required/,
  ],
  [
    'a batch from a node that is gone',
    (lines, _node, all) => {
      const index = lines.findIndex(
        (line) => line.event === 'accept' && isLater(line.vote) && line.batches.length > 0,
      );
      const view = viewAt(lines, index);
      const other = [...all.keys()].find((node) =>
        (view?.gone as readonly string[] | undefined)?.includes(node),
      );
      const line = lines[index];
      if (other === undefined || line === undefined) return false;
      const [, batch = ''] = text((line.batches as readonly string[])[0]).split(' ');
      Object.assign(line, { batches: [`${other} ${batch}`] });
      return true;
    },
    /a batch comes from a member/,
  ],
  [
    'a missing entered event',
    (lines) => {
      const prepare = lines.find((line) => line.event === 'prepare' && isLater(line.ballot));
      const epoch = Number.parseInt(text(prepare?.ballot), 10);
      const others = lines.filter((line) => line.event !== 'entered' || line.epoch !== epoch);
      lines.splice(0, lines.length, ...others);
      return prepare !== undefined;
    },
    /a ballot belongs to the current epoch/,
  ],
];
