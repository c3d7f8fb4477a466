import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import test from 'ava';
import { MIN_MEMORY_BYTES } from '../../../src/base/limits.ts';
import type { Log } from '../../../src/base/observe/log.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

// The budgets are fixed when their module is loaded.
process.constrainedMemory = () => MIN_MEMORY_BYTES;
const { startNode } = await import('../../../src/app/node/node.ts');
const { connectionsFor } = await import('../../../src/base/runtime/memory.ts');
const { defaultSettings } = await import('../../../src/service/settings.ts');
const { quorate } = await import('../../../testbed/cluster/quorate.ts');

const ANY_PORT = { host: '127.0.0.1', port: 0 };

for (const hasTls of [false, true])
  test(`the connection limit of a node reflects the cost of ${hasTls ? 'TLS' : 'gRPC'}`, async (t) => {
    const data = await temporaryDirectory(t);
    const certificate = join(data, ANY_PORT.host);
    if (hasTls) await quorate('certs', '--dir', data, ANY_PORT.host);
    const feature = hasTls
      ? { tlsCert: `${certificate}.pem`, tlsKey: `${certificate}-key.pem`, tlsCa: join(data, 'ca.pem') }
      : { grpc: ANY_PORT };
    const limits: unknown[] = [];
    const log: Log = (_, message, fields) => {
      if (message === 'too many connections') limits.push(fields?.limit);
    };
    const node = await startNode({ ...defaultSettings(), id: '1', data, listen: ANY_PORT, ...feature }, log);
    t.teardown(() => node.stop());
    async function open() {
      const socket = connect(node.port, ANY_PORT.host).on('error', () => {});
      t.teardown(() => socket.destroy());
      await once(socket, 'connect');
      return socket;
    }

    const limit = connectionsFor({ hasGrpc: !hasTls, hasTls });
    for (let opened = 0; opened < limit; opened += 1) await open();
    // The node accepts connections in order, so it has counted all of them when it closes the last.
    const last = await open();
    await new Promise((resolve) => last.resume().end().on('close', resolve));
    t.deepEqual(limits, [limit]);
  });
