import test from 'ava';
import { LATEST_VERSION } from '../../../src/consensus/register/version.ts';
import { TestCluster } from '../engine/test-cluster.ts';

const [OLD, NEXT] = [LATEST_VERSION, LATEST_VERSION + 1];

test('the cluster version rises for good once all members run the next release at the same time', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c']);
  const versions = () => [...cluster.nodes.values()].map(({ core }) => core.version);
  const reconnect = () => {
    cluster.connectAll();
    cluster.tick(200);
  };
  cluster.install(NEXT, 'a', 'b');
  reconnect();
  t.deepEqual(versions(), [OLD, OLD, OLD]);

  cluster.install(OLD, 'a');
  cluster.install(NEXT, 'c');
  cluster.connect(['b', 'c']);
  cluster.tick(200);
  t.deepEqual(versions(), [OLD, OLD, OLD], 'a canary is down');
  reconnect();
  t.deepEqual(versions(), [OLD, OLD, OLD], 'it has gone back');

  cluster.install(NEXT, 'a');
  reconnect();
  cluster.crash('a', 'b', 'c');
  t.deepEqual(versions(), [NEXT, NEXT, NEXT]);
});
