/** Available stock, and lists of holds. */
import { START, testBothPaths } from './both-paths.ts';

const TEXT = { Accept: 'text/plain' };
const idsIn = (page: { holds: { id: string }[] }) => page.holds.map(({ id }) => id);

testBothPaths(
  'only negative holds reduce the available stock, until they expire',
  async (t, { send, json, clock }) => {
    await send('PUT /counter/c', '5');
    await send('PUT /counter/d', '1');
    await send('PUT /counter/c/holds/cart?min=0&ttl=5s', '-2');
    await send('PUT /counter/c/holds/delivery', '10');
    const stock = { name: 'c', value: '5', held: '8', available: '3' };
    for (const route of ['value', 'available', 'consistent_value', 'holds'])
      t.like((await json(`GET /counter/c/${route}`)).json, stock);
    t.deepEqual((await json('GET /counters')).json.counters[0], stock);
    t.is((await send('GET /counters', '', TEXT)).text, 'c 5\nd 1\n');
    const page = await send('GET /counters?available&limit=1', '', TEXT);
    t.is(page.text, 'c 3\n');
    t.regex(`${page.headers.link}`, /&available>/);
    t.is((await json('GET /counters/sum?available')).json.sum, '4');
    t.is((await send('GET /counter/c/available')).text, '3');
    clock.now += 5_000;
    t.is((await send('GET /counters?available', '', TEXT)).text, 'c 5\nd 1\n');
    t.deepEqual(idsIn((await json('GET /counter/c/holds')).json), ['delivery']);
  },
);

testBothPaths('pages list each live hold once', async (t, { send, json }) => {
  const ids = ['1', '2', '3', 'a/b c\n?', `${'é'.repeat(127)}x`];
  await send('PUT /counter/c/holds/deleted', '1');
  await send('DELETE /counter/c');
  for (const id of ids) await send(`PUT /counter/c/holds/${encodeURIComponent(id)}`, '1');
  await send(
    'POST /counters?all&hold=cart',
    '{"counters": [{"name": "c", "amount": 1}, {"name": "ch", "amount": 1}]}',
  );
  for (const limit of [1, 2, 5, 6]) {
    const pages = [(await json(`GET /counter/c/holds?limit=${limit}`)).json];
    for (const { next } of pages)
      if (next !== null) pages.push((await json(`GET /counter/c/holds?limit=${limit}&after=${next}`)).json);
    t.is(pages.length, Math.ceil(6 / limit));
    t.deepEqual(pages.flatMap(idsIn).sort(), [...ids, 'cart'].sort());
  }
  for (const query of ['after=cart', `after=Pk${'A'.repeat(998)}`, 'limit=0', 'limit=1001'])
    t.is((await send(`GET /counter/c/holds?${query}`)).status, 400, query);
});

testBothPaths("a backup has a hold's ID until the hold ends", async (t, { send, json }) => {
  await send('PUT /counter/c/holds/my%20cart?ttl=10s', '2');
  const lines = (await send('GET /export')).text.trim().split('\n');
  const [counter, entry] = lines.map((line) => JSON.parse(line)).filter(({ name }) => name === 'c');
  const restore = async (name: string, id?: string) => {
    await send('POST /import', JSON.stringify({ counters: [{ ...counter, name }] }));
    return send(
      'POST /import',
      JSON.stringify({ entries: [{ ...entry, name, hold: { ...entry.hold, id } }] }),
    );
  };
  const expiresAt = new Date(START + 10_000).toISOString();
  await restore('copy', entry.hold.id);
  t.is((await send('GET /counter/copy/holds', '', TEXT)).text, `my%20cart 2 ${expiresAt}\n`);
  await restore('old');
  t.deepEqual((await json('GET /counter/old/holds')).json.holds, [{ id: null, amount: '2', expiresAt }]);
  t.is((await restore('edited', 'another')).status, 400);
  await send('DELETE /counter/c/holds/my%20cart');
  await send('POST /counter/copy/holds/my%20cart/commit');
  t.notRegex((await send('GET /export')).text, /my cart/);
});
