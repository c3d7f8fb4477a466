import type { PeerMessage } from '../../src/cluster/messages.ts';
import { zero } from '../../src/counter/register/state.ts';
import { counterVote } from '../../src/counter/register/vote.ts';
import type { Worker } from '../load/measured.ts';
import { withResource } from '../resources.ts';
import { endChild, startChild } from './child.ts';
import { linked } from './linked.ts';

const ballot = { epoch: 1, term: 1, round: 0, node: '127.0.0.1' };
/** A typical accept message from a leader. */
const MESSAGE: PeerMessage = {
  type: 'counter',
  counter: 'link',
  message: { type: 'accept', vote: counterVote(ballot, 1, { ...zero, total: 1n, exists: true }) },
};

/** The baseline for the network: one round trip over a real peer link. */
export async function withLink<T>(use: (roundTrip: Worker) => Promise<T>): Promise<T> {
  let received = () => {};
  let isUp = () => {};
  const up = new Promise<void>((resolve) => {
    isUp = resolve;
  });
  return withResource(startChild('link-server.ts'), endChild, (child) =>
    withResource(
      linked({ up: () => isUp(), receive: () => received() }),
      (end) => end.close(),
      async (end) => {
        child.process.send(end.port);
        end.link(child.port);
        await up;
        return use(
          () =>
            new Promise<void>((resolve) => {
              received = resolve;
              end.send([MESSAGE]);
            }),
        );
      },
    ),
  );
}
