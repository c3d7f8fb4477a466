/** Mistakes in admitting nodes. The simulation has no hellos, so a test of real nodes has to catch each. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Mutant, mutate } from './mutant.ts';

interface TestedMutant extends Pick<Mutant, 'name' | 'file' | 'from' | 'to'> {
  /** A file of spec/, and how the title of the test begins. */
  readonly test: readonly [file: string, title: string];
}

export const OF_ADMISSION: readonly TestedMutant[] = [
  {
    name: 'admission: a node that has moved is not looked for at its new address',
    file: 'membership/admission.ts',
    from: 'id !== current?.self) moved(hello);',
    to: 'false) moved(hello);',
    test: ['cluster/moves.test.ts', 'a node that restarts with a new address'],
  },
  {
    name: 'admission: a second process of a node is heard without asking the peers',
    file: 'membership/admission.ts',
    from: 'if (!cloneDetector.isAlone(hello))',
    to: 'if (false)',
    test: ['membership/changes.test.ts', 'a clone is rejected even by a node that is partitioned'],
  },
  {
    name: 'admission: an earlier start of a store is heard',
    file: 'cluster/instance.ts',
    from: 'if (isSame || claimed.incarnation > known.incarnation)',
    to: 'if (true)',
    test: ['membership/changes.test.ts', 'once a clone has taken over'],
  },
  {
    name: 'admission: a store that lacks changes which its peers know is heard',
    file: 'cluster/instance.ts',
    from: 'if (since <= changes)',
    to: 'if (true)',
    test: ['cluster/admission.test.ts', 'an old copy is rejected even if it was started more often'],
  },
  {
    name: 'admission: a refused node takes part',
    file: 'node/cluster-node.ts',
    from: 'else if (this.admission.rejection === null) this.#join',
    to: 'else this.#join',
    test: ['membership/rejection.test.ts', 'a node that is rejected while it persists'],
  },
  {
    name: 'admission: an emptied node does not believe a peer that knew another store',
    file: 'cluster/instance.ts',
    from: 'if (known.identity !== claimed.identity) {',
    to: 'if (known.identity !== claimed.identity) return null;\n  if (false) {',
    test: ['membership/changes.test.ts', 'a rejected store that holds votes'],
  },
  {
    name: 'admission: only a listed peer can refuse a store',
    file: 'membership/admission.ts',
    from: ' && !isSameList) return null;',
    to: ') return null;',
    test: ['membership/addresses.test.ts', 'the wiped first node'],
  },
  {
    name: 'admission: of two stores at one address the first one counts',
    file: 'cluster/configuration.ts',
    from: 'store === undefined || others.length > 0',
    to: 'store === undefined',
    test: ['cluster/configuration.test.ts', 'if two stores claim one address'],
  },
  {
    name: 'admission: a store with votes is a newcomer',
    file: 'membership/bootstrap.ts',
    from: 'return holdsVotes(this.#store) ?',
    to: 'return false ?',
    test: ['membership/changes.test.ts', 'a rejected store that holds votes'],
  },
  {
    name: 'admission: a new node takes a list that names a node of another cluster',
    file: 'membership/bootstrap.ts',
    from: 'if (foreign !== null) return',
    to: 'if (false) return',
    test: ['cluster/admission.test.ts', 'posting the enlarged configuration to the joining node'],
  },
];

const root = join(import.meta.dirname, '../..');

/** Whether the test fails in a copy of the sources that has the mistake. */
export function failsItsTest(mutant: TestedMutant): boolean {
  const copy = mkdtempSync(join(tmpdir(), 'quorate-mutant-'));
  try {
    for (const name of ['src', 'spec', 'client', 'dashboard', 'package.json', 'ava.config.mjs'])
      cpSync(join(root, name), join(copy, name), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
    const [file, title] = mutant.test;
    const ava = [join(root, 'node_modules/.bin/ava'), `spec/${file}`, '--tap', '--match', `${title}*`];
    const run = () => spawnSync(process.execPath, ava, { cwd: copy, encoding: 'utf8' });
    if (run().status !== 0) throw new Error(`the test "${title}" fails without the mistake`);
    const source = join(copy, 'src', mutant.file);
    writeFileSync(source, mutate(mutant, readFileSync(source, 'utf8')));
    return run().stdout.includes(`not ok 1 - ${title}`);
  } finally {
    rmSync(copy, { recursive: true });
  }
}
