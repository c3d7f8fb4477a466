import test from 'ava';
import { CLAIM_TTL_TICKS } from '../../src/limits.ts';
import { Claims } from '../../src/membership/claims.ts';
import { hello } from '../../src/transport/hello.ts';
import { instanceOn } from '../engine/test-node.ts';

const known = { ...instanceOn('lost'), id: 'lost', since: 0 };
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

test('a claim expires after the connection attempts stop', (t) => {
  const claims = new Claims(() => {});
  claims.note(helloFrom('10.0.0.1', ['10.0.0.3']));
  for (let tick = 1; tick < CLAIM_TTL_TICKS; tick += 1) claims.tick();
  t.is(claims.claimant, '10.0.0.1');
  claims.tick();
  t.is(claims.claimant, null);
});

test('a cluster that has removed this address does not claim it, nor does a peer with an invalid address', (t) => {
  const claims = new Claims(() => t.fail());
  claims.note(helloFrom('10.0.0.1', ['10.0.0.1']));
  claims.note(helloFrom('not an\naddress', ['10.0.0.3']));
  t.is(claims.claimant, null);
});
