const scenario = require('./scenario.cjs');

test('a node starts', () => scenario(require('quorate/server'), require('quorate-client')), 60_000);
