require('./scenario.cjs')(require('quorate/server'), require('quorate-client')).then(console.log);
