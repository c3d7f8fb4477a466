#!/usr/bin/env bash
# HAProxy's HTTP client for Lua sends a POST four times if the server is slow, even with `retries 0`.
#
# Expected: one call of `httpclient:post` sends one request, and returns 504 after `timeout`.
# Actual: the client has a hidden proxy of its own, which ignores `defaults` and retries a timeout three times.
# Seen with HAProxy 2.6.12 (Debian 12). Output: "status 504, 4 requests".
# Why it matters: a script that charges a quota charges it four times, and waits four times as long as it asked to.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
apt-get download haproxy=2.6.12-1+deb12u4 liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 >install.log 2>&1 ||
  { cat install.log; exit 1; }
for package in ./*.deb; do dpkg --extract "$package" env; done

cat >haproxy.cfg <<END
global
  maxconn 10
  lua-load charge.lua
defaults
  mode http
  timeout client 5s
  retries 0
  retry-on none
frontend unused
  bind $dir/front
END
cat >charge.lua <<END
core.register_task(function()
  local response = core.httpclient():post({ url = "http://shop/charge", dst = "unix@$dir/back", body = "1", timeout = 500 })
  io.stdout:write(response.status):flush()
end)
END
cat >charge.mjs <<'JS'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'

let requests = 0
const server = createServer((_, response) => {
  requests += 1
  setTimeout(() => response.end(), 2000)
})
await once(server.listen('back'), 'listening')
const haproxy = spawn('env/usr/sbin/haproxy', ['-db', '-f', 'haproxy.cfg'], { stdio: ['ignore', 'pipe', 'inherit'] })
const [status] = await once(haproxy.stdout, 'data', { signal: AbortSignal.timeout(30_000) }).finally(() => haproxy.kill())
server.close()
const seen = `status ${status}, ${requests} requests`
console.log(seen)
if (seen !== 'status 504, 4 requests') throw new Error('This has changed: expected status 504, 4 requests.')
JS
LD_LIBRARY_PATH=$dir/env/usr/lib/$(uname -m)-linux-gnu node charge.mjs
