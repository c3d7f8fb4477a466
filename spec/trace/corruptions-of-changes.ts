import { isMajority } from '../../src/consensus/paxos/environment.ts';
import { type Case, change, type Forged, followsPhase1, text } from './forgery.ts';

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
    (lines, _node, all) => {
      const events = [...all.values()].flat();
      const index = lines.findIndex(({ event, counter, incarnation, clock }, position) => {
        const isFirst = !lines
          .slice(0, position)
          .some((one) => one.counter === counter || one.event === 'commit point');
        const wasChosen = events.some(
          (one) =>
            one.event === 'chosen' && one.counter === counter && one.clock < clock && !isLater(one.vote),
        );
        return (
          event === 'loaded' &&
          incarnation === 1 &&
          viewAt(lines, position) !== undefined &&
          isFirst &&
          wasChosen
        );
      });
      const promise = `${viewAt(lines, index)?.epoch}:0.0.`;
      if (index >= 0) lines.splice(index + 1, 0, { ...lines[index], event: 'updated', promise } as Forged);
      return index >= 0;
    },
    /votes chosen in earlier epochs are transferred/,
  ],
  [
    'a vote is hidden from a node that is transferring the counter',
    (lines, ...rest) => {
      const hasAccepted = ({ counter, clock }: Forged) =>
        lines.some((one) => one.event === 'accepted' && one.counter === counter && one.clock < clock);
      return change('transferReply', hasAccepted, () => ({ vote: null, chosen: null }))(lines, ...rest);
    },
    /an acceptor reports its highest vote/,
  ],
  [
    'a vote is accepted after the node has reported its state in a later epoch',
    (lines, node) => {
      const index = lines.findIndex((line) => line.event === 'accepted' && line.to === node);
      const accepted = lines[index];
      const entered = lines.find((line) => line.event === 'entered' && line.epoch > 1);
      if (accepted === undefined || entered === undefined || isLater(accepted.vote)) return false;
      const { incarnation, clock } = accepted;
      const reply = { event: 'transferReply', to: node, vote: null, chosen: null, isTransferred: false };
      lines.splice(index, 0, { ...entered, incarnation, clock }, {
        ...accepted,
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
      const index = lines.findIndex((line) => followsPhase1(lines)(line) && isLater(line.vote));
      const voters = viewAt(lines, index)?.nodes as readonly string[] | undefined;
      if (voters === undefined) return false;
      const promised = [...all.keys()].filter((node) => !voters.includes(node));
      Object.assign(lines[index] ?? {}, { promised });
      return true;
    },
    /a majority is required|each electing node has promised/,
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
    'the first term of an epoch is established without the previous voters',
    (lines) => {
      const index = lines.findIndex((line, position) => {
        const view = viewAt(lines, position);
        if (line.event !== 'term established' || view?.event !== 'entered') return false;
        const hasCaughtUp = lines
          .slice(0, position)
          .some((one) => one.event === 'commit point' && one.id.startsWith(`${view.epoch}:`));
        return !hasCaughtUp && view.epoch > 1 && !isMajority(view.before, view.nodes);
      });
      Object.assign(lines[index] ?? {}, { promised: viewAt(lines, index)?.nodes });
      return index >= 0;
    },
    /needs a majority of the previous voters/,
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
    /a ballot belongs to the current epoch|all nodes agree on the members/,
  ],
];
