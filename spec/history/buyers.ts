import { uuidAt } from '../../testbed/uuids.ts';
import { InvariantViolation } from './operation.ts';
import { type Reply, retry } from './retry.ts';
import type { Sale } from './sale.ts';

const COUNTER = '/counter/stock';

/**
 * Fills a stock, and resolves once `clients` clients have bought all of it. Each numbers its purchases in a sequence,
 * and retries them on one node after another.
 */
export async function buyAll(urls: readonly string[], sale: Sale, clients: number): Promise<void> {
  const body = `${sale.stock}`;
  const filled = await retry(urls, 0, { method: 'POST', path: COUNTER, body, key: 'fill' });
  if (filled.text !== body) throw new InvariantViolation(`the stock is ${filled.text}`);
  const buy = async (client: number): Promise<Reply> => {
    const uuid = uuidAt(Date.now(), client);
    for (let number = 1; ; number += 1) {
      const key = `"${uuid}/${number}"`;
      const reply = await retry(urls, client, { method: 'POST', path: `${COUNTER}?min=0`, body: '-1', key });
      if (reply.status !== 200) return reply;
      sale.sell(1);
    }
  };
  const rejections = await Promise.all(Array.from({ length: clients }, (_, client) => buy(client)));
  // If a retry gets the rejection as a replay, the reason is within a longer message.
  const wrong = rejections.find(
    ({ text }) => !text.includes('the value is 0: adding -1 would go below min=0'),
  );
  if (wrong !== undefined)
    throw new InvariantViolation(`a purchase was rejected for the wrong reason: ${wrong.text}`);
  if (sale.sold !== sale.stock) throw new InvariantViolation(`sold ${sale.sold} of ${sale.stock}`);
}
