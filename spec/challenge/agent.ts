/** Keeps a network namespace alive, and forwards its parent's requests to the node inside it. */
import { execFileSync } from 'node:child_process';

export interface AgentRequest {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body: string | null;
}

/** `status` is 0 if there was no response. */
export interface AgentResponse {
  readonly status: number;
  readonly body: string;
}

async function request({ method, path, body }: AgentRequest): Promise<AgentResponse> {
  try {
    const response = await fetch(`http://127.0.0.1:7777${path}`, { method, body });
    return { status: response.status, body: await response.text() };
  } catch (error) {
    return { status: 0, body: String(error) };
  }
}

execFileSync('ip', ['link', 'set', 'lo', 'up']);
process.on('message', async (message: AgentRequest) => process.send?.(await request(message)));
process.send?.('ready');
