/** Three real nodes on loopback, with one policy file and one settable clock. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually, grpcFlags, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { travelTo, useClock } from './settable-clock.ts';

export type Row = Readonly<Record<'name' | 'plan' | 'unit' | 'start' | 'end' | 'used', string>> & {
  readonly final: boolean;
};

let keys = 0;

/** A test file can have only one at a time, because the clock is set through the environment. */
export class CalendarCluster {
  readonly directory: string;
  #cluster: ProcessCluster | null = null;
  #turn = 0;

  private constructor(directory: string) {
    this.directory = directory;
  }

  static async create(policies: string, time: string): Promise<CalendarCluster> {
    const created = new CalendarCluster(await mkdtemp(join(tmpdir(), 'quorate-calendar-')));
    await useClock(join(created.directory, 'clock'), time);
    await writeFile(created.policies, policies);
    return created;
  }

  get policies(): string {
    return join(this.directory, 'policies.yaml');
  }

  get nodes(): NodeProcess[] {
    return this.#cluster?.nodes ?? [];
  }

  /** Replaces any earlier nodes with empty ones. */
  async start(program?: string): Promise<void> {
    await this.#cluster?.dispose();
    const flags = (port: number) => ['--policies', this.policies, ...grpcFlags(port)];
    this.#cluster = await ProcessCluster.start(3, flags, false, program);
  }

  /** Sets the clocks, and waits until cluster time has followed on every node. */
  travelTo(time: string): Promise<void> {
    return travelTo(join(this.directory, 'clock'), time, this.nodes);
  }

  /** Sends `request`, such as `POST /counter/a`, to one node after another, with one key, until it has a definite response. */
  send(request: string, body: object | number | string = '') {
    const [method, path] = request.split(' ') as [string, string];
    const headers = { 'idempotency-key': `key-${keys++}` };
    const text = typeof body === 'object' ? JSON.stringify(body) : `${body}`;
    return eventually(request, async () => {
      const { url } = this.nodes[this.#turn++ % this.nodes.length] as NodeProcess;
      const response = await fetch(url + path, { method, ...(method !== 'GET' && { headers, body: text }) });
      const reply = { status: response.status, headers: response.headers, body: await response.text() };
      return response.status < 500 ? reply : null;
    });
  }

  /** Like `send`, but returns the body, and throws unless the request succeeds. */
  async succeed(request: string, body?: object | number | string): Promise<string> {
    const response = await this.send(request, body);
    if (response.status !== 200) throw new Error(`${request} got ${response.status}: ${response.body}`);
    return response.body;
  }

  /** The periods under `prefix` that have ended by `time`. */
  async report(prefix: string, time: string): Promise<Row[]> {
    const lines = await this.succeed(`GET /usage?prefix=${prefix}&ended=..${time}`);
    return lines.split('\n').flatMap((line) => (line === '' ? [] : JSON.parse(line)));
  }

  async dispose(): Promise<void> {
    await this.#cluster?.dispose();
    await rm(this.directory, { recursive: true });
  }
}
