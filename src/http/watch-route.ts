/** Streams a counter's changes as server-sent events (WHATWG HTML, "Server-sent events"). */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { totalAt } from '../counter/state.ts';
import { WATCH_HEARTBEAT_INTERVAL_MS } from '../limits.ts';
import { failureAnswer, sendAnswer } from './answer.ts';

export const EVENT_STREAM = 'text/event-stream';
/** `X-Accel-Buffering` tells nginx to forward each event immediately. */
const HEADERS = { 'Content-Type': EVENT_STREAM, 'Cache-Control': 'no-store', 'X-Accel-Buffering': 'no' };

/** Sends the current value, and then each change that this node learns of. The event ID is the slot. */
export function watch(
  service: NodeService,
  client: Client,
  name: string,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  let last = '';
  const beat = setInterval(() => response.write(': keep-alive\n\n'), WATCH_HEARTBEAT_INTERVAL_MS);
  const finish = () => {
    clearInterval(beat);
    response.end();
  };
  const end = client.watch(service, name, (result) => {
    // The watch lasts until the response is flushed, and writing to an ended response is an error.
    if (response.writableEnded) return;
    if (result.type !== 'read') {
      const answer = failureAnswer(service.self, result);
      if (!response.headersSent) sendAnswer(request, response, answer, 'text');
      else if (!response.writableEnded) {
        response.write(`event: error\ndata: ${JSON.stringify(answer.json)}\n\n`);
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
    const { vote, time } = result;
    const value = vote === null ? 0n : totalAt(vote.state, time);
    const event = `id: ${vote?.slot ?? 0}\ndata: ${value}\n\n`;
    // Skip updates while a slow client is backed up. It gets the latest value later.
    if (event === last || response.writableNeedDrain) return;
    last = event;
    if (!response.headersSent) response.writeHead(200, HEADERS);
    response.write(event);
  });
  const { socket } = request;
  // Treat a half-close as the end of the stream, because it usually means that the client is gone.
  socket.once('end', finish);
  response.once('close', () => {
    clearInterval(beat);
    socket.off('end', finish);
    end();
  });
  if (socket.readableEnded) finish();
}
