/** Parses one policy file and exits. */
import { parentPort, workerData } from 'node:worker_threads';
import { explain } from '../../base/observe/explain.ts';
import { parsePolicyFile } from './file.ts';

try {
  parentPort?.postMessage(parsePolicyFile(workerData));
} catch (error) {
  parentPort?.postMessage(explain(error));
}
