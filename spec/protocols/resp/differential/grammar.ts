/**
 * The grammar of random commands and scripts. `$name` is replaced by one of that rule's alternatives. In a command, spaces
 * separate the arguments, `''` is the empty one, and `␣` is a space within one.
 */

type Grammar = Readonly<Record<string, readonly string[]>>;

const words = (text: string) => text.split(' ');
const times = (count: number, text: string) => new Array<string>(count).fill(text);

/** `$seconds`, `$milliseconds`, `$unixSeconds` and `$unixMilliseconds` are supplied by the generator, and `$k` by the context. */
const COUNTER_COMMANDS: Grammar = {
  counterCommand: [
    ...['INCR $k', 'INCR $k', 'DECR $k', 'INCRBY $k $number', 'DECRBY $k $number'],
    ...times(4, 'INCREX $k $increxOption $increxOption $increxOption $increxOption'),
    ...['GET $k', 'GET $k', 'MGET $k $k', 'EXISTS $k', 'EXISTS $k $k $k', 'TYPE $k', 'STRLEN $k'],
    ...['SET $k $number', 'SET $k $number $setOption', 'SET $k $number $setOption $setOption $setOption'],
    ...['SET $k $number $comparison', 'SET $k $number $expiry', 'SETNX $k $number', 'GETSET $k $number'],
    ...['SETEX $k $duration $number', 'PSETEX $k $milliseconds $number'],
    ...['MSET $k $number', 'MSET $k $number $k $number $k $number'],
    ...['GETDEL $k', 'DEL $k $k', 'UNLINK $k', 'DELEX $k', 'DELEX $k $comparison', 'DELIFEQ $k $number'],
    ...['GETEX $k $getexOption $getexOption', 'PERSIST $k'],
    ...['EXPIRE $k $duration', 'PEXPIRE $k $extreme', 'EXPIREAT $k $extreme', 'PEXPIREAT $k $extreme'],
    ...['EXPIRE $k $seconds $if $if', 'PEXPIRE $k $milliseconds $if', 'EXPIRE $k $past $if'],
    ...['EXPIREAT $k $unixSeconds $if', 'PEXPIREAT $k $unixMilliseconds $if $if', 'PEXPIREAT $k $past $if'],
  ],
  number: [...times(6, '$small'), '$large'],
  small: words('0 1 1 2 2 3 7 -1 -4'),
  large: words(
    '9223372036854775807 9223372036854775806 -9223372036854775808 -9000000000000000000 9007199254740993',
  ),
  past: words('0 -1 -5000'),
  extreme: words(
    '0 -1 9007199254740991 9223372036854775 9223372036854776 -9223372036854775 -9223372036854776 $large',
  ),
  duration: [...times(3, '$seconds'), '$extreme'],
  expiry: [
    ...['EX $duration', 'EX $seconds', 'PX $milliseconds', 'EXAT $unixSeconds', 'PXAT $unixMilliseconds'],
    ...['EXAT 1', 'PX $extreme', 'EXAT $extreme', 'PXAT $extreme', 'EX $seconds EX $seconds'],
  ],
  comparison: ['IFEQ $number', 'IFEQ $small', 'IFNE $number', 'IFNE $small', 'IFEQ 01', 'IFNE 01'],
  setOption: ['', 'NX', 'XX', 'GET', 'GET', 'KEEPTTL', '$expiry', '$comparison'],
  getexOption: ['', '', 'PERSIST', '$expiry'],
  increxOption: [
    ...['', '', '', 'BYINT $number', 'BYINT $number', 'LBOUND $number', 'UBOUND $number', 'SATURATE'],
    ...['PERSIST', '$expiry', '$expiry ENX'],
  ],
  if: ['', '', 'NX', 'XX', 'GT', 'LT'],
};

export const COMMANDS: Grammar = {
  ...COUNTER_COMMANDS,
  command: [
    ...times(12, '$counterCommand'),
    '$ttlCommand $k',
    '$ttlCommand $k',
    '$otherCommand',
    '$otherCommand',
  ],
  k: words('a a a a b b {é}-c'),
  ttlCommand: words('TTL PTTL EXPIRETIME PEXPIRETIME'),
  otherCommand: [
    ...['KEYS *', 'KEYS $glob$glob', 'KEYS $glob$glob$glob$glob*', 'KEYS *[$glob$glob$glob]*', 'DBSIZE'],
    ...['SCAN 0 COUNT 1000 $scanOption $scanOption', 'PING', 'PING $junk', 'ECHO $junk', 'TIME', 'SELECT 0'],
    ...[
      'INFO',
      'INFO $junk',
      'ROLE',
      'WAIT 0 0',
      'WAITAOF 0 0 0',
      'CONFIG GET $glob$glob',
      'CONFIG GET save',
    ],
    ...['CLIENT SETNAME $junk', 'CLIENT GETNAME', 'CLIENT ID', 'CLIENT INFO', 'CLIENT TRACKING OFF'],
    ...['CLIENT SETINFO LIB-NAME $junk', 'CLIENT NO-EVICT ON', 'CLIENT NO-TOUCH OFF'],
    ...['COMMAND GETKEYS $counterCommand', 'COMMAND GETKEYS EVAL x $small a b', 'COMMAND GETKEYS PING'],
    ...['COMMAND COUNT', 'COMMAND INFO get', 'COMMAND INFO $junk', 'CLUSTER KEYSLOT $tag$tag$tag$tag$tag'],
    ...[
      'HELLO',
      'HELLO 2',
      'HELLO 3',
      'HELLO 3 SETNAME $junk',
      'RESET',
      'MULTI',
      'EXEC',
      'DISCARD',
      'FLY $junk $junk',
    ],
  ],
  glob: words('* * ? ? a b c é { } - [ ] ^ \\ [a-c] [^a] [b-a]'),
  tag: words('{ } { } a é key'),
  scanOption: ['', '', 'MATCH $glob$glob', 'TYPE string', 'TYPE list', 'TYPE $junk'],
  /** Inserted into commands at random. None may be a unit of time, which could make a key expire during the test. */
  junk: words(
    "x '' é 1.5 007 +1 -0 ␣1 1␣ 1e3 0x10 0 -1 9223372036854775808 -9223372036854775809 NX XX GT GET ENX KEEPTTL PERSIST IFEQ",
  ),
};

/** `$call` is the arguments of `redis.call` for a random counter command. Statements are separated by newlines. */
export const SCRIPTS: Grammar = {
  ...COUNTER_COMMANDS,
  k: ['KEYS[1]'],
  // A script could hide the errors that mark the known differences of GETEX and SATURATE.
  getexOption: ['', 'PERSIST', 'EX $seconds', 'PXAT $unixMilliseconds', 'EXAT 1'],
  increxOption: COUNTER_COMMANDS.increxOption?.filter((option) => option !== 'SATURATE') ?? [],
  statement: [
    ...times(4, 'r[#r + 1] = redis.call($call)'),
    ...times(4, 'r[#r + 1] = redis.pcall($call)'),
    ...times(4, 'r[#r + 1] = $value'),
    'r[#r + 1] = {pcall(redis.call, $call)}',
    'r[#r + 1] = type(redis.pcall($call))',
    'r[#r + 1] = cjson.encode(redis.call($call))',
    "r[#r + 1] = redis.pcall('INCRBY', KEYS[1], $argument)",
    "r[#r + 1] = redis.pcall('INCRBY', KEYS[1], $numeric)",
    "r[#r + 1] = math.min(9999, math.ceil(redis.call('PTTL', KEYS[1]) / 1e5))",
    "r[#r + 1] = math.min(0, redis.call('TTL', KEYS[1]))",
    "r[#r + 1] = #redis.call('TIME')",
    "for i = 1, 3 do redis.call('INCRBY', KEYS[1], i) end",
    'if $condition then return $value end',
    'if $condition then redis.call($call) else r[#r + 1] = $value end',
    'if $condition then $failure end',
    'redis.setresp($protocol)',
    'r[#r + 1] = {pcall($function, $operand)}',
    'r[#r + 1] = {pcall($function, $operand, $operand)}',
    'r[#r + 1] = {pcall($function, $string, $pattern, $operand)}',
    'r[#r + 1] = {pcall(string.format, $format, $operand)}',
    'r[#r + 1] = {pcall(function() return tostring($operand $operator $operand) end)}',
    'r[#r + 1] = {pcall(function() return cjson.encode(cjson.decode($json)) end)}',
    'r[#r + 1] = {pcall(function() return tostring($math($literal, $small)) end)}',
    'for word in string.gmatch($string, $pattern) do r[#r + 1] = word end',
    "r[#r + 1] = {redis.pcall('PING'), redis.pcall('ECHO', $argument)}",
    'local t = {$small, $small, $small} table.sort(t) table.insert(t, 2, $small) r[#r + 1] = t',
  ],
  operand: ['$numeric', '$string', '$small', 'nil', 'true'],
  operator: words('+ - * / % .. < == and'),
  function: [
    ...words('tonumber tostring type select assert error unpack rawequal cjson.encode redis.sha1hex'),
    ...words('redis.error_reply redis.status_reply redis.log table.concat table.getn'),
    ...words('byte find gsub len lower match reverse sub').map((name) => `string.${name}`),
    ...words('tobit tohex bnot band bor bxor rshift arshift rol ror bswap').map((name) => `bit.${name}`),
  ],
  math: words('abs ceil floor fmod modf min max pow sqrt').map((name) => `math.${name}`),
  pattern: words("'%d+' '.' '^%s*(.-)%s*' '(%a)(%a?)' '[^x]' '()' '%b()' '[' '%' ''"),
  format: words("'%d' '%5s' '%q' '%x' '%.3f' '%g' '%.17g' '%e' '%c' '%05i' '%y'"),
  json: words(`'1e3' '[]' '{}' '[1,[2,null]]' '{"a":"\\\\u00e9/"}' '0.1' 'true' '12345678901234567'`),
  protocol: words('2 3 3'),
  condition: ["redis.call('EXISTS', KEYS[1]) == 1", '$current > 1', '#r > 2', 'tonumber(ARGV[1]) == 2'],
  current: ["(tonumber(redis.call('GET', KEYS[1]) or 0) or 0)"],
  failure: [
    ...["error('boom')", "error({err = 'OOPS boom'})", 'error()', 'error(42)', "assert(false, 'no')"],
    ...[
      'undefined()',
      'global = 1',
      'local x = nil + 1',
      'redis.call()',
      "redis.call('FLY')",
      "redis.call('GET')",
    ],
    ...[
      "redis.call('MULTI')",
      'redis.setresp(4)',
      'redis.sha1hex()',
      'redis.call = nil',
      'local x = ARGV[9]:len()',
    ],
  ],
  argument: ['$literal', '$literal', '$string', 'ARGV[1]', 'true', 'nil', '{}'],
  literal: words(
    '0 1 -1 2.5 -2.5 0.1 1e3 1e14 1e15 1e17 1e18 1e19 2^53 2^63 -2^63 -0 1/3 1/0 -1/0 123456789012345678',
  ),
  numeric: [
    ...times(4, '$literal'),
    ...[
      '$current',
      '($numeric + $literal)',
      '($numeric * 3)',
      '($small % 3)',
      'math.floor($literal)',
      '#$string',
    ],
    ...[
      'math.max($small, $literal)',
      '(tonumber($string) or 0)',
      'bit.band($small, 0xff)',
      'bit.lshift($small, 31)',
    ],
  ],
  string: [
    ...[
      "'x'",
      "''",
      "'12'",
      "'0x1F'",
      "' 1e2 '",
      "'é'",
      "'a\\r\\nb'",
      "'\\0\\255'",
      "'ERR two words'",
      'ARGV[2]',
      'KEYS[1]',
    ],
    ...['tostring($numeric)', "($literal .. '')", "string.format('%d %5.2f %s', $small, $literal, $literal)"],
    ...[
      'string.rep($string, 2)',
      'string.sub($string, 2, -1)',
      'string.upper($string)',
      'redis.sha1hex($string)',
    ],
    ...[
      "(string.gsub($string, '%d', '<%0>'))",
      "table.concat({$small, $string}, ',')",
      'cjson.encode({$small, $string})',
    ],
  ],
  value: [
    ...['$numeric', '$numeric', '$string', '$string', 'true', 'false', 'nil', '{}', 'ARGV', 'KEYS'],
    ...[
      '{$value, $value, $value}',
      '{$small, name = $string}',
      '{unpack(ARGV)}',
      "select('#', unpack(ARGV))",
    ],
    ...[
      '{ok = $string}',
      '{err = $string}',
      '{ok = $small}',
      'redis.status_reply($string)',
      'redis.error_reply($string)',
    ],
    ...[
      '{double = $literal}',
      "{big_number = '12345678901234567890'}",
      '{map = {a = $value}}',
      '{set = {a = true}}',
    ],
    ...[
      "{verbatim_string = {format = 'txt', string = $string}}",
      'type',
      'cjson.decode(\'[1, "a", 2.5, {"b": null}]\')',
    ],
  ],
};
