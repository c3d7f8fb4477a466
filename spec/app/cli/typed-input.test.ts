/** Settings as people type them, and files as editors save them. */
import test from 'ava';
import { millisecondsOf } from '../../../clients/js/src/durations.ts';
import { parseMoment } from '../../../src/app/cli/archives.ts';
import { checkCredentials, readCredentials } from '../../../src/base/security/credentials.ts';
import { millisecondsIn } from '../../../src/counter/policy/syntax.ts';
import { settingOptions } from '../../../src/service/settings.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { saved } from './notepad.ts';

test('a secret may have a byte order mark and CRLF, and one in UTF-16 is told so', async (t) => {
  const { marked, wide } = await saved(await temporaryDirectory(t), 'secret', `${'s'.repeat(40)}\n`);
  t.is(`${checkCredentials(await readCredentials({ secret: marked })).secret}`, 's'.repeat(40));
  await t.throwsAsync(readCredentials({ secret: wide }), { message: /UTF-16/ });
});

test('settings and --at use the same syntax as requests', (t) => {
  const parse = (flag: string, text: string) =>
    settingOptions()
      .find(({ long }) => long === flag)
      ?.parseArg?.(text, 0);
  t.is(parse('--backup-retention', '2 weeks'), 14 * 86_400_000);
  t.is(parse('--max-keys', '1,000,000'), 1_000_000);
  t.throws(() => parse('--max-keys', '1.000'));
  t.is(parseMoment({ at: '2027-02-01' }), Date.UTC(2027, 1));
});

test('the JavaScript client gives every duration the length that the node gives it', (t) => {
  const units = 'ms MS millisecond milliseconds s secs Seconds m min mins minutes h hrs hours d days w weeks';
  for (const unit of units.split(' '))
    for (const text of [`2${unit}`, `1,200 ${unit}`]) t.is(millisecondsOf(text), millisecondsIn(text), text);
});
