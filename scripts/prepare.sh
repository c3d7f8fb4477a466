#!/bin/sh
# Builds the package for `npm pack` and `npm install git+URL`. Both run the npm script `prepare`, and so does `npm ci`, which
# must stay quick. Only the first two set npm_package_resolved, so package.json calls this only then.
set -eu
# Scripts read the tarball's name from the output of `npm pack`.
exec >&2
# The options of the npm that called this are in the environment, and must not apply to these commands.
unset npm_package_resolved npm_config_dry_run npm_config_global npm_config_json npm_config_location npm_config_prefix
[ -e node_modules/rollup ] || npm ci --include=dev --include=optional --no-audit
npm run build
