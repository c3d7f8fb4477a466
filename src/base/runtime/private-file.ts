/** Files with users' data are as private as the data directory, whatever the umask is. */
import { fchmodSync, fstatSync } from 'node:fs';

export const PRIVATE_MODE = 0o600;

/** For a file that may have existed before it was opened, and then has kept its mode. It leaves pipes and devices alone. */
export function makePrivate(descriptor: number): void {
  const stats = fstatSync(descriptor);
  if (!stats.isFile() || (stats.mode & 0o077) === 0) return;
  try {
    fchmodSync(descriptor, PRIVATE_MODE);
  } catch (error) {
    // The file is another user's, or its file system has no modes.
    if (!['EPERM', 'ENOTSUP'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
