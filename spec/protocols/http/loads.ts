import { ask } from './harness.ts';

export async function load(port: number, rows: readonly object[], more = {}, token?: string) {
  const { status, text } = await ask(port, 'POST', '/load', {
    body: JSON.stringify({ id: 'one', mode: 'add', rows, ...more }),
    headers: token === undefined ? {} : { Authorization: `Bearer ${token}` },
  });
  return { status, ...JSON.parse(text) };
}

export const rowsOf = (length: number) =>
  Array.from({ length }, (_, at) => ({ name: `c${at}`, amount: at + 1 }));
