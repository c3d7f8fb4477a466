/** The test program shared by the JavaScript clients. Those in other languages do the same and print the same line. */
export interface Client {
  readonly name: string;
  increment(key: string): Promise<number>;
  /** Sends two increments in one pipeline. */
  pipeline(key: string): Promise<unknown>;
  transaction(key: string): Promise<unknown>;
  /** Increments by 10 with an upper bound of 9. Omitted if the client lacks the command. */
  bounded?(key: string): Promise<unknown>;
  close(): unknown;
}

const INCREMENTS = 10_000;
const AT_ONCE = 250;

/** The program's arguments: the port, and the ID of the process to kill halfway through. */
export const port = Number(process.argv[2]);
const victim = Number(process.argv[3]);

export async function count(client: Client): Promise<void> {
  const { name } = client;
  const first = [
    await client.increment(name),
    await client.pipeline(name),
    await client.transaction(name),
    await client.bounded?.(name),
  ];
  const key = `${name}:many`;
  const answers: number[] = [];
  let left = INCREMENTS;
  const increment = async () => {
    while (left > 0) {
      left -= 1;
      // While reconnecting, a client either queues commands and replies late, or fails them immediately.
      await client.increment(key).then(
        (value) => {
          answers.push(value);
          if (value === INCREMENTS / 2) process.kill(victim, 'SIGKILL');
        },
        () => {},
      );
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, increment));
  console.log(JSON.stringify({ first, answered: answers.length, distinct: new Set(answers).size }));
  await client.close();
}
