#!/usr/bin/env bash
# PostgreSQL hands out a number of a sequence twice, though the first caller had committed.
#
# One would guess: a sudden stop leaves gaps in a sequence, but a number from a committed transaction never
# comes again. The manual advises a commit before a number is used outside the database.
# What happens: one record in the log covers a batch of numbers. If a transaction that is still open has written
# that record, other callers write nothing, and their commit flushes nothing. After an immediate stop, the
# sequence goes back to before the batch. Without the open transaction, it only leaves a gap.
# Seen with PostgreSQL 18.6, with fsync and synchronous_commit on.
# Why it matters: a service that takes only its invoice numbers from the database gives two invoices one number.
# It takes a second client and a stop at the wrong moment, so tests do not show it.
set -euo pipefail

dir=$(mktemp -d)
# PostgreSQL refuses to run as root.
owner() { if [ "$(id -u)" = 0 ]; then runuser -u nobody -- "$@"; else "$@"; fi; }
server() { owner "$dir/env/bin/pg_ctl" --silent -D "$dir/db/data" -l "$dir/db/log" -o "-h '' -k $dir/db" "$@"; }
sql() { env/bin/psql -X -qAt -h "$dir/db" -U shop postgres "$@"; }
trap 'server stop -m immediate 2>/dev/null || true; rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge postgresql=18.6 >install.log 2>&1 || { cat install.log; exit 1; }

chmod 711 .
mkdir -m 700 db
chown "$(owner id -u)" db
owner env/bin/initdb --no-sync --auth trust -U shop db/data >init.log
server start

# The writers in the background would flush the log sooner or later. These settings keep that moment away.
sql -c "ALTER SYSTEM SET wal_writer_delay = '10s'" -c "ALTER SYSTEM SET bgwriter_delay = '10s'" \
  -c 'CREATE SEQUENCE alone' -c 'CREATE SEQUENCE shared'
server restart
take() { sql -c BEGIN -c "SELECT nextval('$1')" -c COMMIT; }

alone=$(take alone)
coproc other { sql 2>/dev/null; }
echo "BEGIN; SELECT nextval('shared');" >&"${other[1]}"
read -r open <&"${other[0]}"
shared="$(take shared) $(take shared)"
server restart -m immediate
alone_after=$(take alone)
shared_after="$(take shared) $(take shared) $(take shared)"

echo "One client:  committed $alone. After the stop: $alone_after."
echo "Two clients: one holds $open in an open transaction, the other committed $shared. After the stop: $shared_after."
[ "$alone, $alone_after, $shared, $shared_after" = '1, 34, 2 3, 1 2 3' ] ||
  { echo "This has changed: 2 and 3 were expected twice."; exit 1; }
