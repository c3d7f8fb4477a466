/** Echoes every message on its link. It reports its port to the parent, and gets its peer's port from there. */
import { linked } from './linked.ts';

const end = await linked({ up: () => {}, receive: (messages) => end.send(messages) });
process.on('message', (port) => end.link(Number(port)));
process.on('disconnect', () => process.exit());
process.send?.(end.port);
