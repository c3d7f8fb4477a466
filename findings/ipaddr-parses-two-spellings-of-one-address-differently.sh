#!/usr/bin/env bash
# ipaddr.js parses ::192.0.2.2 and 0:0:0:0:0:0:192.0.2.2 as different addresses.
#
# Expected: both are ::c000:202. RFC 4291, section 2.2, gives this very pair of forms as spellings of one address.
# Actual: the short form silently becomes the IPv4-mapped ::ffff:c000:202.
# Seen with ipaddr.js 2.5.0.
# Why it matters: normalizing an address by parsing it gives one client two names.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund ipaddr.js@2.5.0

parsed=$(node -p "['::192.0.2.2', '0:0:0:0:0:0:192.0.2.2'].map((text) => require('ipaddr.js').parse(text)).join(' ')")
echo "The two spellings are parsed as: $parsed"
[ "$parsed" = '::ffff:c000:202 ::c000:202' ] || { echo 'This has changed.' >&2; exit 1; }
