#!/usr/bin/env bash
# Behind nginx with gzip, a browser's conditional write with If-Match is always rejected.
#
# Expected: nginx passes the server's ETag through unchanged. The client sends it back in If-Match, and the write
# succeeds unless another client wrote first.
# Actual: when nginx compresses a response, it turns the ETag "7" into W/"7". A weak ETag never satisfies If-Match (RFC
# 9110), so the server returns 412 forever.
# Seen with nginx 1.31.1.
# Why it matters: it works with curl, which doesn't request compression. In a browser it fails as if someone else had
# changed the document, and retrying never helps.
set -euo pipefail

dir=$(mktemp -d)
nginx=
trap 'kill "$nginx" 2>/dev/null && wait "$nginx" || true; rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge nginx=1.31.1 >install.log 2>&1 || { cat install.log; exit 1; }

cat >nginx.conf <<CONF
daemon off;
master_process off;
pid $dir/pid;
user $(id -un) $(id -gn);
events {}
http {
  access_log off;
  client_body_temp_path $dir/body;
  proxy_temp_path $dir/proxy;
  fastcgi_temp_path $dir/fastcgi;
  uwsgi_temp_path $dir/uwsgi;
  scgi_temp_path $dir/scgi;
  gzip on;
  gzip_types application/json;
  server {
    listen unix:$dir/front;
    location / { proxy_pass http://unix:$dir/back:; }
  }
}
CONF
env/bin/nginx -e stderr -p "$dir/" -c "$dir/nginx.conf" &
nginx=$!
for _ in $(seq 100); do [ -S front ] && break; sleep 0.1; done

cat >change.mjs <<'JS'
import { createServer, request } from 'node:http'

const tag = '"7"'
const server = createServer(({ method, headers }, response) => {
  response.setHeader('etag', tag).setHeader('content-type', 'application/json')
  if (method === 'PUT' && headers['if-match'] !== tag) response.statusCode = 412
  response.end(JSON.stringify({ stock: 12, name: 'a document of ordinary length' }))
})
await new Promise((resolve) => server.listen('back', resolve))

const send = (method, headers) =>
  new Promise((resolve, reject) => {
    const sent = request({ socketPath: 'front', method, headers }).on('error', reject)
    sent.on('response', (response) => response.resume().on('end', () => resolve(response))).end()
  })
const change = async (accepted) => {
  const { headers } = await send('GET', { 'accept-encoding': accepted })
  const { statusCode } = await send('PUT', { 'accept-encoding': accepted, 'if-match': headers.etag })
  console.log(`Accept-Encoding: ${accepted}: the ETag is ${headers.etag}, and the write gets ${statusCode}`)
  return statusCode
}
const seen = [await change('identity'), await change('gzip')]
server.close()
server.closeAllConnections()
if (seen.join() !== '200,412') throw new Error('This has changed: expected 200 and 412.')
JS
node change.mjs
