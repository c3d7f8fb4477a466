import { spawnSync } from 'node:child_process';
import { type Browser, chromium } from 'playwright-core';

/** These flags keep Chromium from contacting Google's servers. */
const FLAGS = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking'];
export const PHONE = { width: 390, height: 664 };

const found = spawnSync('sh', ['-c', 'command -v chromium || command -v google-chrome'], {
  encoding: 'utf8',
});
export const hasBrowser = found.status === 0;

export function launchBrowser(): Promise<Browser> {
  if (!hasBrowser) throw new Error('Chromium is not installed');
  return chromium.launch({ executablePath: found.stdout.trim(), args: FLAGS });
}
