/** Admission bugs. The simulation has no handshakes, so a test with real nodes must catch each one. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mutate, type TestedMutant } from './mutant.ts';

type AdmissionMutant = Omit<TestedMutant, 'breaks'>;

export const ADMISSION_MUTANTS: readonly AdmissionMutant[] = [
  {
    name: 'admission: a node that has moved is not contacted at its new address',
    file: 'consensus/membership/admission.ts',
    from: 'id !== current?.self) moved(hello);',
    to: 'false) moved(hello);',
    test: ['cluster/moves.test.ts', 'a node that restarts with a new address'],
  },
  {
    name: 'admission: a second process for a node is admitted without clone detection',
    file: 'consensus/membership/admission.ts',
    from: 'if (!cloneDetector.isAlone(hello))',
    to: 'if (false)',
    test: ['consensus/membership/changes.test.ts', 'a clone is rejected even by a node that is partitioned'],
  },
  {
    name: 'admission: an older incarnation of a store is admitted',
    file: 'consensus/cluster/instance.ts',
    from: 'if (isSame || claimed.incarnation > known.incarnation)',
    to: 'if (true)',
    test: ['consensus/membership/changes.test.ts', 'once a clone has taken over'],
  },
  {
    name: 'admission: a store that is missing writes known to its peers is admitted',
    file: 'consensus/cluster/instance.ts',
    from: 'if (position <= own)',
    to: 'if (true)',
    test: [
      'cluster/admission.test.ts',
      'a node on an old copy of its data is rejected even if the copy was started more often',
    ],
  },
  {
    name: 'admission: a rejected node participates',
    file: 'app/node/cluster-node.ts',
    from: 'else if (this.admission.rejection === null) this.#join',
    to: 'else this.#join',
    test: ['consensus/membership/rejection.test.ts', 'a node that is rejected while it persists'],
  },
  {
    name: 'admission: a wiped node ignores a peer that knew its previous store',
    file: 'consensus/cluster/instance.ts',
    from: 'return lostStore(known.identity, claimed.identity);',
    to: 'return null;',
    test: ['consensus/membership/changes.test.ts', 'a rejected node that has voted'],
  },
  {
    name: 'admission: only a listed peer can reject a store',
    file: 'consensus/membership/admission.ts',
    from: ' && !isSameList) return null;',
    to: ') return null;',
    test: ['consensus/membership/addresses.test.ts', 'the wiped first node'],
  },
  {
    name: 'admission: the first of two stores at one address wins',
    file: 'consensus/cluster/configuration.ts',
    from: 'store === undefined || others.length > 0',
    to: 'store === undefined',
    test: ['consensus/cluster/configuration.test.ts', 'if two stores claim one address'],
  },
  {
    name: 'admission: a store with votes is treated as new',
    file: 'consensus/membership/bootstrap.ts',
    from: 'return hasVotes(this.#store) ?',
    to: 'return false ?',
    test: ['consensus/membership/changes.test.ts', 'a rejected node that has voted'],
  },
  {
    name: 'admission: a new node accepts a configuration that includes a node from another cluster',
    file: 'consensus/membership/bootstrap.ts',
    from: ' ?? foreignNode(node, others)',
    to: '',
    test: ['cluster/admission.test.ts', 'posting the enlarged configuration to the joining node'],
  },
];

const root = join(import.meta.dirname, '../..');

/** Whether the test fails in a mutated copy of the source tree. */
export function failsItsTest(mutant: AdmissionMutant): boolean {
  const copy = mkdtempSync(join(tmpdir(), 'quorate-mutant-'));
  try {
    for (const name of ['src', 'spec', 'client', 'dashboard', 'package.json', 'ava.config.mjs'])
      cpSync(join(root, name), join(copy, name), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
    const [file, title] = mutant.test;
    const ava = [join(root, 'node_modules/.bin/ava'), `spec/${file}`, '--tap', '--match', `${title}*`];
    const env = { ...process.env, QUORATE_TESTS: 'full' };
    const run = () => spawnSync(process.execPath, ava, { cwd: copy, env, encoding: 'utf8' });
    if (run().status !== 0) throw new Error(`the test "${title}" fails without the mutation`);
    const source = join(copy, 'src', mutant.file);
    writeFileSync(source, mutate(mutant, readFileSync(source, 'utf8')));
    return run().stdout.includes(`not ok 1 - ${title}`);
  } finally {
    rmSync(copy, { recursive: true });
  }
}
