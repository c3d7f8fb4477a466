import { Quorate } from 'quorate';
import * as server from 'quorate/server';
import * as client from 'quorate-client';
import { expect, test } from 'vitest';
import scenario from './scenario.cjs';

test('a node starts', () => scenario(server, client), 60_000);

test('both packages export the same errors', async ({ onTestFinished }) => {
  const { urls, stop } = await server.startNode();
  onTestFinished(stop);
  await expect(new Quorate({ nodes: urls }).add('a', 2, { max: 1 })).rejects.toBeInstanceOf(
    client.OutOfBounds,
  );
}, 60_000);
