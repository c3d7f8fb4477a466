/** Keeps a network namespace alive, and forwards its parent's requests to the node inside it. */
import { execFileSync } from 'node:child_process';

export interface Question {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body: string | null;
}

/** `status` is 0 if there was no response. */
export interface Answer {
  readonly status: number;
  readonly body: string;
}

async function ask({ method, path, body }: Question): Promise<Answer> {
  try {
    const response = await fetch(`http://127.0.0.1:7777${path}`, { method, body });
    return { status: response.status, body: await response.text() };
  } catch (error) {
    return { status: 0, body: String(error) };
  }
}

execFileSync('ip', ['link', 'set', 'lo', 'up']);
process.on('message', async (question: Question) => process.send?.(await ask(question)));
process.send?.('ready');
