#!/usr/bin/env bash
# Inside `route`, Caddy runs a directive whose matcher no longer matches, if the previous directive has the same matcher.
#
# Expected: `route` runs its directives in order, so once the first has changed a variable, the second sees the new value.
# Actual: the Caddyfile adapter merges adjacent directives with equal matchers, and the matcher is evaluated once for both.
# An unrelated directive between them changes the result. Seen with Caddy 2.11.2; Caddy 2.6.2 is not affected.
# Why it matters: a chain of "if still undecided, ask the next server" asks every server, and then reports a failure.
set -euo pipefail

dir=$(mktemp -d)
caddy=
trap 'kill "$caddy" 2>/dev/null && wait "$caddy" || true; rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --channel conda-forge caddy=2.11.2 >install.log 2>&1 || { cat install.log; exit 1; }

site() {
  cat <<END
http://$1 {
  bind unix/$dir/front
  @pending vars state pending
  route {
    vars state pending
    vars @pending state done
    $2
    respond @pending pending
    respond done
  }
}
END
}
{
  printf '{\n admin off\n}\n'
  site adjacent ''
  site apart 'header X-Unrelated 1'
} >Caddyfile
HOME=$dir XDG_CONFIG_HOME=$dir XDG_DATA_HOME=$dir env/bin/caddy run 2>caddy.log &
caddy=$!
for _ in $(seq 100); do [ -S front ] && break; sleep 0.1; done

get() { curl --silent --noproxy '*' --unix-socket front "http://$1/"; }
seen="adjacent: $(get adjacent), apart: $(get apart)"
echo "$seen"
[ "$seen" = 'adjacent: pending, apart: done' ] || { echo 'This has changed: expected pending and done.'; exit 1; }
