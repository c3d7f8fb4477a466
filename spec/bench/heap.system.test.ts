import test from 'ava';
import { allocatedBy, heapOf, withHeapProbe } from '../../testbed/cluster/heap.ts';
import { type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';

const MB = 1e6;

/** Runs the code that the test sends it. `kept` stands for whatever a leak would hold on to. */
const EVALUATOR = `data:text/javascript,${encodeURIComponent(
  'const kept=[];process.on("message",(code)=>{if(code.startsWith("{")){eval(code);process.send({done:true})}})',
)}`;

test('the heap of a node includes leaked objects and buffers, but neither garbage nor compiled code', async (t) => {
  const before = [`export NODE_OPTIONS='--import=${EVALUATOR.replaceAll("'", '%27')}'`];
  const cluster = await withHeapProbe(() => ProcessCluster.spawn(1, [], false, undefined, before));
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes as [NodeProcess];
  const megabytesAddedBy = async (code: string) => {
    const heap = await heapOf(node);
    await node.ask(`{${code}}`, 'done');
    return ((await heapOf(node)) - heap) / MB;
  };
  const objects = 'Array.from({ length: 200_000 }, (_, at) => ({ at }))';
  t.true((await megabytesAddedBy(`kept.push(${objects})`)) > 5);
  t.true((await megabytesAddedBy('kept.push(Buffer.alloc(8e6))')) > 7);
  const allocated = await allocatedBy(node);
  t.true((await megabytesAddedBy(`${objects}; Buffer.alloc(8e6)`)) < 1);
  t.true((await allocatedBy(node)) - allocated > 5 * MB, 'garbage counts as allocated');

  // A function that runs often gets several megabytes of machine code, which the collection doesn't free.
  await megabytesAddedBy(`kept.hot = new Function('x', 'x = x * 3 + 1 | 0;'.repeat(20_000)); kept.hot(1)`);
  t.true((await megabytesAddedBy('for (let at = 0; at < 2_000; at += 1) kept.hot(at)')) < 1);
});
