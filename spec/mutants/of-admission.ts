/** Admission bugs. The simulation has no handshakes, so a test with real nodes must catch each one. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mutate, type TestedMutant } from './mutant.ts';

type AdmissionMutant = Omit<TestedMutant, 'breaks'>;

const REPAIR = 'consensus/membership/repair.slow.test.ts';
const REPAIR_ON_DISK = 'consensus/store/repair/repair.system.test.ts';

const REPAIR_MUTANTS: readonly AdmissionMutant[] = [
  {
    name: 'repair: the new store bootstraps from a posted list',
    file: 'consensus/membership/bootstrap.ts',
    from: 'if (predecessor !== undefined && backup === undefined)',
    to: 'if (false)',
    test: [REPAIR, 'two damaged nodes reject a posted list'],
  },
  {
    name: 'repair: the new store joins the first epoch of its own restored cluster',
    file: 'consensus/membership/bootstrap.ts',
    from: '.includes(predecessor.id)',
    to: '.includes("")',
    test: [REPAIR, "a damaged node doesn't take its own restored cluster"],
  },
  {
    name: 'repair: a voter is replaced although the node at its address names another store',
    file: 'consensus/membership/bootstrap.ts',
    from: 'if (replacement?.predecessor !== id)',
    to: 'if (replacement) replacement.predecessor = id; else',
    test: [REPAIR, 'the replacement of another store cannot evict'],
  },
  {
    name: 'repair: every unreachable voter is replaced',
    file: 'consensus/membership/reconfiguration.ts',
    from: 'id: voter.name === predecessor ? id : voter.id,',
    to: 'id: voter.name === predecessor ? id : core.status.alive.has(voter.name) ? voter.id : crypto.randomUUID(),',
    test: [REPAIR, 'a repair leaves alone another node'],
  },
  {
    name: 'repair: a store with pending increments is forgotten',
    file: 'consensus/membership/reconfiguration.ts',
    from: 'drainedAt !== null && drainedAt >=',
    to: 'drainedAt === null || drainedAt >=',
    test: [REPAIR, 'a store with pending increments stays'],
  },
  {
    name: 'repair: an old copy of a store vouches for its pending increments',
    file: 'consensus/membership/reconfiguration.ts',
    from: '(core.status.instanceOf(predecessor)?.position ?? 0)',
    to: '0',
    test: [REPAIR, 'a store that is behind'],
  },
  {
    name: 'repair: pending increments in the old data are overlooked',
    file: 'consensus/store/repair/repair.ts',
    from: 'hasPending ? null :',
    to: 'false ? null :',
    test: [REPAIR_ON_DISK, 'a store with pending increments'],
  },
  {
    name: 'repair: a record that cannot be decoded counts as damage',
    file: 'consensus/store/directory/manifest.ts',
    from: 'isDamage(error) ? undefined : true',
    to: 'undefined',
    test: [REPAIR_ON_DISK, 'errors of decoding'],
  },
  {
    name: 'repair: a store is reinstated after its replacement has joined',
    file: 'consensus/store/repair/reinstate.ts',
    from: ' && !contents.membership',
    to: '',
    test: [REPAIR_ON_DISK, 'a store is not reinstated'],
  },
];

export const ADMISSION_MUTANTS: readonly AdmissionMutant[] = [
  ...REPAIR_MUTANTS,
  {
    name: 'admission: a node that has moved is not contacted at its new address',
    file: 'consensus/membership/admission.ts',
    from: 'id !== current?.self) moved(hello);',
    to: 'false) moved(hello);',
    test: ['cluster/moves.system.test.ts', 'a node that restarts with a new address'],
  },
  {
    name: 'admission: a second process for a node is admitted without clone detection',
    file: 'consensus/membership/admission.ts',
    from: 'if (!cloneDetector.isAlone(hello))',
    to: 'if (false)',
    test: [
      'consensus/membership/changes.slow.test.ts',
      'a clone is rejected even by a node that is partitioned',
    ],
  },
  {
    name: 'admission: an older incarnation of a store is admitted',
    file: 'consensus/cluster/instance.ts',
    from: 'if (isSame || claimed.incarnation > known.incarnation)',
    to: 'if (true)',
    test: ['consensus/membership/changes.slow.test.ts', 'once a clone has taken over'],
  },
  {
    name: 'admission: a store that is missing writes known to its peers is admitted',
    file: 'consensus/cluster/instance.ts',
    from: 'if (position <= own)',
    to: 'if (true)',
    test: [
      'cluster/admission.system.test.ts',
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
    test: ['consensus/membership/changes.slow.test.ts', 'a rejected node that has voted'],
  },
  {
    name: 'admission: only a listed peer can reject a store',
    file: 'consensus/membership/admission.ts',
    from: ' && !isSameList) return null;',
    to: ') return null;',
    test: ['consensus/membership/addresses.slow.test.ts', 'the wiped first node'],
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
    test: ['consensus/membership/changes.slow.test.ts', 'a rejected node that has voted'],
  },
  {
    name: 'admission: a new node accepts a configuration that includes a node from another cluster',
    file: 'consensus/membership/bootstrap.ts',
    from: '= foreignNode(node, others)',
    to: '= null',
    test: ['cluster/admission.system.test.ts', 'posting the enlarged configuration to the joining node'],
  },
  {
    name: 'admission: an old machine makes a restored node reject itself',
    file: 'consensus/membership/admission.ts',
    from: 'if (hello.backup !== backup) return true;',
    to: '',
    test: [
      'cluster/old-machine.system.test.ts',
      'an old machine does not stop a restored cluster that has had no write',
    ],
  },
  {
    name: 'admission: an old machine with the same backup makes a restored node reject itself',
    file: 'consensus/membership/admission.ts',
    from: '(isStranger || !this.#isAboutAnother(hello)) && hasVotes(store)',
    to: 'false',
    test: [
      'cluster/old-machine.system.test.ts',
      'an old machine does not stop a cluster that was restored from the same',
    ],
  },
  {
    name: 'admission: any node with votes ignores a peer that knew its previous store',
    file: 'consensus/membership/admission.ts',
    from: 'backup === undefined || hello.known === null',
    to: 'hello.known === null',
    test: ['cluster/old-machine.system.test.ts', 'two wiped nodes of a cluster and a startup script'],
  },
  {
    name: 'admission: an old machine adopts the configuration of the restored cluster',
    file: 'consensus/cluster/membership.ts',
    from: 'if (isSeparatedByRestore(membership, state))',
    to: 'if (false)',
    test: ['cluster/old-machine.system.test.ts', 'an old machine of a cluster does not take its address'],
  },
];

const root = join(import.meta.dirname, '../..');

/** Whether the test fails in a mutated copy of the source tree. */
export function failsItsTest(mutant: AdmissionMutant): boolean {
  const copy = mkdtempSync(join(tmpdir(), 'quorate-mutant-'));
  try {
    for (const name of ['src', 'spec', 'testbed', 'clients', 'dashboard', 'package.json', 'ava.config.mjs'])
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
