#!/usr/bin/env bash
# Behind HAProxy, a POST runs twice when the server dies mid-request, even though nothing is configured to retry.
#
# Expected: when a server closes its connection without responding, HAProxy returns 502. With `retry-on none`,
# `http-reuse never` and `option http-server-close`, no stale connection is involved and nothing is resent.
# Actual: that holds only for the first request on a client connection. For any later one, HAProxy closes the client
# connection without a response. curl takes that for an expired keep-alive connection and resends the POST.
# Only `option httpclose` prevents it. Seen with HAProxy 2.6.12 (Debian 12).
# Why it matters: a test with one request per curl command shows a clean 502, while pooled clients apply writes twice.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
apt-get download haproxy=2.6.12-1+deb12u4 liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 >install.log 2>&1 ||
  { cat install.log; exit 1; }
for package in ./*.deb; do dpkg --extract "$package" env; done

cat >order.mjs <<'JS'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'

let orders = 0
const server = createServer((request, response) => {
  if (request.url !== '/order') return response.end()
  orders += 1
  request.resume().on('end', () => request.socket.destroy())
})
await once(server.listen('back'), 'listening')

async function order(name, option, paths) {
  const front = `${process.cwd()}/${name}`
  writeFileSync('haproxy.cfg', `global\n maxconn 10\nlisten shop\n mode http\n bind ${front}\n timeout connect 5s
 timeout client 5s\n timeout server 5s\n retry-on none\n http-reuse never\n ${option}\n server a ${process.cwd()}/back\n`)
  const haproxy = spawn('env/usr/sbin/haproxy', ['-db', '-f', 'haproxy.cfg'], { stdio: 'inherit' })
  try {
    for (let tries = 0; tries < 100 && !existsSync(front); tries++) await pause(100)
    orders = 0
    await promisify(execFile)('curl', ['-s', '--unix-socket', front, '-d', '1', ...paths.map((path) => `http://shop${path}`)])
    console.log(`${option}, POST ${paths.join(' then ')}: ${orders} placed`)
    return orders
  } finally {
    haproxy.kill('SIGKILL')
  }
}
const seen = [
  await order('first', 'option http-server-close', ['/order']),
  await order('second', 'option http-server-close', ['/cart', '/order']),
  await order('closed', 'option httpclose', ['/cart', '/order']),
]
server.close()
if (seen.join() !== '1,2,1') throw new Error('This has changed: expected 1, 2 and 1 orders.')
JS
LD_LIBRARY_PATH=$dir/env/usr/lib/$(uname -m)-linux-gnu NO_PROXY='*' no_proxy='*' node order.mjs
