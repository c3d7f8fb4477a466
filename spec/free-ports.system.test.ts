import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { freePorts } from '../testbed/cluster/processes.ts';

test('another test file does not get a port that is free only because its node is down', async (t) => {
  const own = await freePorts(3);
  // With the same PID, it starts its search at the same port.
  const script = `
    Object.defineProperty(process, 'pid', { value: ${process.pid} });
    const { freePorts } = await import('${import.meta.resolve('../testbed/cluster/processes.ts')}');
    console.log(JSON.stringify(await freePorts(3)));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script]);
  t.is(new Set([...own, ...JSON.parse(stdout)]).size, 6);
});
