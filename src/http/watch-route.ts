/** The changes of a counter as server-sent events (WHATWG HTML, "Server-sent events"). */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { totalAt } from '../counter/state.ts';
import { WATCH_HEARTBEAT_INTERVAL_MS } from '../limits.ts';
import { failureAnswer, sendAnswer } from './answer.ts';

export const EVENT_STREAM = 'text/event-stream';
/** `X-Accel-Buffering` tells nginx to forward each event immediately. */
const HEADERS = { 'Content-Type': EVENT_STREAM, 'Cache-Control': 'no-store', 'X-Accel-Buffering': 'no' };

/** Sends the value now, and whenever it changes at this node. The id of an event is the slot. */
export function watch(
  service: NodeService,
  client: Client,
  name: string,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  let last = '';
  const beat = setInterval(() => response.write(': still here\n\n'), WATCH_HEARTBEAT_INTERVAL_MS);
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
    // The token can have lost the right meanwhile.
    if (!client.may('read', name)) {
      finish();
      return;
    }
    const { vote, time } = result;
    const value = vote === null ? 0n : totalAt(vote.state, time);
    const event = `id: ${vote?.slot ?? 0}\ndata: ${value}\n\n`;
    // A client that reads slowly is told the latest value later.
    if (event === last || response.writableNeedDrain) return;
    last = event;
    if (!response.headersSent) response.writeHead(200, HEADERS);
    response.write(event);
  });
  const { socket } = request;
  // A client that closes its half of the connection gets answers, but no stream: mostly it has gone.
  socket.once('end', finish);
  response.once('close', () => {
    clearInterval(beat);
    socket.off('end', finish);
    end();
  });
  if (socket.readableEnded) finish();
}
