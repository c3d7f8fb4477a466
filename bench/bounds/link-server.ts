/** Echoes every message on its link. It exchanges port numbers with the parent process. */
import { linked } from './linked.ts';

const end = await linked({ up: () => {}, receive: (messages) => end.send(messages) });
process.on('message', (port) => end.link(Number(port)));
process.on('disconnect', () => process.exit());
process.send?.(end.port);
