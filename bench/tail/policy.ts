/** The headline benchmark's policy, and a script that enforces the same on Valkey. */
import { LIMIT, MAX } from '../load/requests.ts';
import { encode } from '../peers/resp.ts';

const [PER_SECOND, MONTHS] = [100, 12];

/** No customer reaches either limit. */
export const POLICY = { expire: 'never', limit: LIMIT, history: MONTHS, rate: `${PER_SECOND}/1s` };

/**
 * A customer is one hash: the total, the time at which the token bucket is full again, and a field for each month's usage.
 * The caller supplies the month, and there are no plans to look up, both of which favor Valkey.
 */
export const SCRIPT = `local month = ARGV[1]
local value, full, used = unpack(redis.call('HMGET', KEYS[1], 'value', 'full', month))
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
full = math.max(tonumber(full) or 0, now) + ${1e6 / PER_SECOND}
if full - now > 1000000 or (used or 0) + 1 > ${MAX} then return redis.error_reply('OVERLIMIT') end
if not used then redis.call('HDEL', KEYS[1], month - ${MONTHS + 1}) end
value = (value or 0) + 1
redis.call('HSET', KEYS[1], 'value', value, 'full', full, month, (used or 0) + 1)
return value`;

const today = new Date();
const MONTH = String(today.getUTCFullYear() * 12 + today.getUTCMonth());

export const callScript = (name: string, sha: string): string => encode(['EVALSHA', sha, '1', name, MONTH]);
