import test from 'ava';
import { CLAIM_TTL_TICKS, Claims } from '../../../src/consensus/membership/admission.ts';
import { hello } from '../../../src/consensus/transport/hello.ts';
import { instanceOn } from '../engine/test-node.ts';

const known = { ...instanceOn('lost'), id: 'lost', position: 0 };
const helloFrom = (self: string, voters: readonly string[]) =>
  hello(
    {
      ...instanceOn('a'),
      id: 'a',
      self,
      initialAddress: self,
      cluster: [self],
      isVoter: (peer) => voters.includes(peer),
    },
    '10.0.0.3',
    known,
  );

test('a node stops reporting that another cluster lists it once that cluster stops connecting', (t) => {
  const claims = new Claims(() => {});
  claims.note(helloFrom('10.0.0.1', ['10.0.0.3']));
  for (let tick = 1; tick < CLAIM_TTL_TICKS; tick += 1) claims.tick();
  t.is(claims.claimant, '10.0.0.1');
  claims.tick();
  t.is(claims.claimant, null);
});

test('a handshake is ignored if its cluster no longer lists this node, or if its sender has an invalid address', (t) => {
  const claims = new Claims(() => t.fail());
  claims.note(helloFrom('10.0.0.1', ['10.0.0.1']));
  claims.note(helloFrom('not an\naddress', ['10.0.0.3']));
  t.is(claims.claimant, null);
});
