/** All commands. Each has one record, next to its handler. */
import { CLIENT } from './client-commands.ts';
import { CLUSTER } from './cluster-commands.ts';
import { describing } from './command-info.ts';
import type { RespCommand } from './definition.ts';
import { SCRIPTABLE_COMMANDS } from './scriptable-commands.ts';
import { SCRIPT_COMMANDS } from './scripts/commands.ts';
import { SERVER_COMMANDS } from './server-commands.ts';
import { TRANSACTION_COMMANDS } from './transactions.ts';

/** Keyed by name, in uppercase. */
export const COMMANDS: ReadonlyMap<string, RespCommand> = new Map(
  Object.entries<RespCommand>({
    ...SCRIPTABLE_COMMANDS,
    ...SERVER_COMMANDS,
    ...SCRIPT_COMMANDS,
    ...TRANSACTION_COMMANDS,
    CLIENT,
    CLUSTER,
    COMMAND: describing(() => COMMANDS),
  }),
);
