/** The store cannot be opened, or has failed for good. The message is for the operator. */
export class StoreError extends Error {
  override readonly name: string = 'StoreError';
}

/** The disk has less room than a new store needs. */
export class FullDiskError extends StoreError {
  override readonly name = 'FullDiskError';
}

/** Without its manifest, a store could be one that has lost its promises. */
export function withoutManifest(file: string): StoreError {
  return new StoreError(`${file}: quorate.sqlite is missing beside it: it was removed`);
}

/** There is nothing to read. The message says why, and what to do. */
export class NoStoreError extends StoreError {
  override readonly name = 'NoStoreError';
}

/** A record differs from the one that was written. */
export class CorruptStoreError extends StoreError {
  override readonly name = 'CorruptStoreError';
  readonly file: string;
  readonly key: string;

  constructor(file: string, key: string, reason: string, options?: ErrorOptions) {
    super(`${file}: the record ${key} is damaged: ${reason}`, options);
    this.file = file;
    this.key = key;
  }
}

/** Another node has the store open. Two nodes on one store would break each other's promises. */
export class StoreInUseError extends StoreError {
  override readonly name = 'StoreInUseError';
  readonly directory: string;

  constructor(directory: string) {
    super(`${directory}: another process or node uses this data directory. Stop it first`);
    this.directory = directory;
  }
}
