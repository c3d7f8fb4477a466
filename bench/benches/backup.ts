import { age } from '../backup/age.ts';
import { latency } from '../backup/latency.ts';
import { outage } from '../backup/outage.ts';
import { restore } from '../backup/restore.ts';
import { size } from '../backup/size.ts';
import type { Bench } from './bench.ts';

const PARTS = { latency, size, restore, outage, age };
export const BACKUP_PARTS = Object.keys(PARTS) as (keyof typeof PARTS)[];

export const backup: Bench = {
  name: 'backup',
  description:
    "the effect of --backup on latency, a file's size, a restore, an outage of the bucket, and their age",
  seconds: 60,
  rate: 3_000,
  duration: (settings) => settings.parts.reduce((sum, part) => sum + PARTS[part].duration(settings), 0),
  async run(settings, report) {
    for (const part of settings.parts) await PARTS[part].run(settings, report);
  },
};
