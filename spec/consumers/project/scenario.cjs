/** Uses every part of `quorate/server` that needs a file of its own. It imports nothing, so that any tool can load it. */
module.exports = async function scenario({ startNode }, { OutOfBounds, Quorate }) {
  const [{ connect }, http2, { once }, assert] = ['net', 'http2', 'events', 'assert'].map(
    process.getBuiltinModule,
  );
  const log = [];
  const server = await startNode({
    time: new Date('2027-01-31T12:00:00Z'),
    policies: 'policies.yaml',
    grpcPort: 0,
    onLog: ({ message }) => log.push(message),
  });
  try {
    // After an attempt has timed out, the client can't safely adapt its key to the cluster's time.
    const quorate = new Quorate({ nodes: server.urls, timeout: 60_000, attemptTimeout: 60_000 });
    await quorate.add('api:acme', 10);
    await assert.rejects(quorate.add('api:acme', 1), OutOfBounds);
    assert.equal((await server.advanceTime('1d')).getUTCMonth(), 1);
    await quorate.add('api:acme', 10);

    assert.match(await (await fetch(`${server.url}/dashboard/main.ts`)).text(), /^import /m);

    const redis = connect(new URL(server.redisUrl).port, '127.0.0.1');
    redis.write('EVAL return(6*7) 0\r\n');
    assert.equal(`${await once(redis, 'data')}`, ':42\r\n');
    redis.destroy();

    const grpc = http2.connect(`http://${server.grpcAddress}`);
    const headers = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' };
    const check = grpc.request({ ...headers, ':path': '/grpc.health.v1.Health/Check' }).end(Buffer.alloc(5));
    assert.equal((await once(check.resume(), 'trailers'))[0]['grpc-status'], '0');
    grpc.destroy();
  } finally {
    await server.stop();
  }
  assert.ok(log.includes('stopped'));
  return 'ok';
};
