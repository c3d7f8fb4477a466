#!/usr/bin/env bash
# Caddy fails a GET over to a healthy server, but returns 502 for a POST that never reached the dead one.
#
# Expected: with `lb_try_duration`, a request whose connection was refused goes to the next server, whatever its method.
# Actual: the failed attempt closes the request body, so the second one fails with "invalid Read on closed Body".
# `buffer_requests` avoids it. Seen with Caddy 2.6.2 (Debian 12); Caddy 2.11.2 is not affected.
# Why it matters: failover looks fine in a test with GET, and then writes fail whenever a server restarts.
set -euo pipefail

dir=$(mktemp -d)
caddy=
trap 'kill "$caddy" 2>/dev/null && wait "$caddy" || true; rm -rf "$dir"' EXIT
cd "$dir"
apt-get download caddy=2.6.2-5 >install.log 2>&1 || { cat install.log; exit 1; }
dpkg --extract caddy_*.deb env

# Nothing listens on the socket "dead". Each site has its own, so that one's failure doesn't warn the other.
site() {
  cat <<END
http://$1 {
  bind unix/$dir/front
  reverse_proxy unix/$dir/dead-$1 unix/$dir/alive {
    lb_policy first
    lb_try_duration 5s
    fail_duration 30s
  }
}
END
}
{
  printf '{\n admin off\n}\nhttp:// {\n bind unix/%s/alive\n respond ok\n}\n' "$dir"
  site get
  site post
} >Caddyfile
HOME=$dir XDG_CONFIG_HOME=$dir XDG_DATA_HOME=$dir env/usr/bin/caddy run 2>caddy.log &
caddy=$!
for _ in $(seq 100); do [ -S front ] && [ -S alive ] && break; sleep 0.1; done

status() { curl --silent --noproxy '*' --unix-socket front --output /dev/null --write-out '%{http_code}' "$@"; }
seen="GET $(status http://get/), POST $(status --data 5 http://post/)"
echo "$seen"
[ "$seen" = 'GET 200, POST 502' ] || { echo 'This has changed: expected GET 200, POST 502.'; exit 1; }
grep -o 'invalid Read on closed Body' caddy.log
