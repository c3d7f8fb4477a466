/** The Python client's middleware passes the billing table in real frameworks and servers. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { needing } from '../../needs.ts';
import { PYTHON_ENV, pythonWith } from '../toolchains.ts';
import { type App, testBilling } from './runner.ts';
import type { Feature } from './table.ts';

const env = {
  ...PYTHON_ENV,
  PYTHONPATH: `${PYTHON_ENV.PYTHONPATH}:${join(import.meta.dirname, 'python')}`,
};
const apps: Record<string, App> = {};
const lacking: string[] = [];

function add(name: string, python: string | null, command: string, features: Feature[] = []): void {
  if (python) apps[name] = { command: `exec '${python}' -m ${command}`, env, features };
  else lacking.push(name);
}

// A sync worker serves one request at a time, and a stream keeps it busy. With --preload, the client is older than gevent's patches.
const WORKERS = {
  sync: '--workers 2',
  gthread: '--threads 4',
  gevent: '',
  eventlet: '',
};
for (const [worker, flags] of Object.entries(WORKERS)) {
  const python = pythonWith('django', 'flask', 'gunicorn', ...(flags ? [] : [worker]));
  const gunicorn = `gunicorn --bind 127.0.0.1:$PORT --graceful-timeout 2 --timeout 0 -k ${worker} ${flags}`;
  add(`Django under gunicorn's ${worker} worker`, python, `${gunicorn} 'django_app:wsgi()'`);
  add(`Flask under gunicorn's ${worker} worker`, python, `${gunicorn} --preload flask_app:app`);
}

const path = process.env.QUORATE_CURRENT_PYTHON ?? '';
const current = existsSync(path) ? path : null;
const uvicorn = 'uvicorn --port $PORT';
const system = pythonWith('fastapi', 'flask', 'uvicorn', 'websockets');
const FASTAPI: Feature[] = ['background', 'websocket', 'timeout'];
add('A current Django under uvicorn', current, `${uvicorn} --factory django_app:asgi`);
add('Flask under uvicorn', system, `${uvicorn} --interface wsgi flask_app:app`);
add('FastAPI under uvicorn', system, `${uvicorn} fastapi_app:app`, FASTAPI);
add(
  'A current FastAPI under uvicorn',
  current,
  `${uvicorn} --timeout-graceful-shutdown 1 fastapi_app:app`,
  FASTAPI,
);

await testBilling(apps);
// AVA takes no more tests once a file has awaited anything after its first one.
for (const name of lacking)
  needing({ 'their packages': false }, test)(`${name} checks and bills by the table`, () => {});
