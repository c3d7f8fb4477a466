#!/usr/bin/env bash
# Deno.serve passes no request to a handler that has only a rest parameter.
#
# Expected: a handler gets the request and the connection's info, however it declares its parameters.
# Actual: Deno passes no arguments if the function's `length` is 0, as it is for `(...args) => …`.
# Seen with Deno 2.9.10. Output:
#   rest 0, one 2, two 2
# Why it matters: a wrapper that forwards its arguments, such as a middleware, calls the inner handler without a request.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . @deno/linux-x64-glibc@2.9.10
chmod +x node_modules/@deno/*/deno

cat >main.mjs <<'JS'
const handlers = {
  rest: (...args) => Response.json(args.length),
  one: (_request, ...args) => Response.json(1 + args.length),
  two: (_request, _info, ...args) => Response.json(2 + args.length),
}
const seen = []
for (const [name, handler] of Object.entries(handlers)) {
  const server = Deno.serve({ hostname: '127.0.0.1', port: 0, onListen() {} }, handler)
  seen.push(`${name} ${await (await fetch(`http://127.0.0.1:${server.addr.port}`)).text()}`)
  await server.shutdown()
}
console.log(seen.join(', '))
if (seen.join(', ') !== 'rest 0, one 2, two 2') throw new Error('This has changed')
JS
env -i DENO_DIR=cache node_modules/@deno/*/deno run --allow-net main.mjs
