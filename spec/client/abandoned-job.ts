/** Leaves a hold behind in an outage that never ends. */
import { failed, scripted } from './scripted.ts';

const { quorate } = scripted(failed('ECONNRESET'), { timeout: 1_000 });
await quorate.withHold('c', 1, {}, () => {}).catch(({ name }) => console.log(name));
