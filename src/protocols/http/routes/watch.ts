/** Streams a counter's value to a client that accepts server-sent events. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { visibleValue } from '../../../counter/value.ts';
import type { NodeService } from '../../../service/api/service.ts';
import { slotToken } from '../../../service/api/slot.ts';
import type { Client } from '../../../service/auth/access.ts';
import { sendResponse } from '../response.ts';
import { type Amount, failureResponse, stockOf } from './values.ts';

/** The heartbeat of an idle watch: half the proxy timeout that docs/operate/load-balancers.md recommends. */
export const WATCH_HEARTBEAT_INTERVAL_MS = 5_000;

export const EVENT_STREAM = 'text/event-stream';
/** `X-Accel-Buffering` tells nginx to forward each event immediately. */
const STREAM_HEADERS = {
  'Content-Type': EVENT_STREAM,
  'Cache-Control': 'no-store',
  'X-Accel-Buffering': 'no',
};

/**
 * Streams the current value and each later change as server-sent events (WHATWG HTML). The event ID is the slot token. For
 * `available`, the data is JSON with the value and the held and available amounts.
 */
export function watch(
  service: NodeService,
  client: Client,
  name: string,
  shown: Amount,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const { clock } = service;
  let last: bigint | string | null = null;
  const beat = clock.setInterval(() => response.write(': keep-alive\n\n'), WATCH_HEARTBEAT_INTERVAL_MS);
  const finish = () => {
    clock.clear(beat);
    response.end();
  };
  const end = client.watch(service, name, (result) => {
    // The watch lasts until the response is flushed, and writing to an ended response is an error.
    if (response.writableEnded) return;
    if (result.type !== 'read') {
      const failure = failureResponse(service.self, result);
      if (!response.headersSent) sendResponse(request, response, failure, 'text', clock);
      else if (!response.writableEnded) {
        response.write(`event: error\ndata: ${JSON.stringify(failure.json)}\n\n`);
        // The headers promised keep-alive, but a reconnect on this connection would reach the same node.
        response.once('finish', () => request.socket.end());
      }
      finish();
      return;
    }
    // The token may have lost its permission since the stream started.
    if (!client.may('read', name)) {
      finish();
      return;
    }
    const { state, slot, time } = result;
    const value = visibleValue(state, time);
    const data = shown === 'value' ? value.total : JSON.stringify(stockOf(value));
    // The vote's ID also changes with writes to other counters, so only the data is compared.
    // Skip updates while a slow client is backed up. It gets the latest value later.
    if (data === last || response.writableNeedDrain) return;
    last = data;
    if (!response.headersSent) response.writeHead(200, STREAM_HEADERS);
    response.write(`id: ${slotToken(slot)}\ndata: ${data}\n\n`);
  });
  const { socket } = request;
  // Treat a half-close as the end of the stream, because it usually means that the client is gone.
  socket.once('end', finish);
  response.once('close', () => {
    clock.clear(beat);
    socket.off('end', finish);
    end();
  });
  if (socket.readableEnded) finish();
}
