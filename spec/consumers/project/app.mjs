import * as server from 'quorate/server';
import * as client from 'quorate-client';
import scenario from './scenario.cjs';

scenario(server, client).then(console.log);
