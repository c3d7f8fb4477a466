#!/usr/bin/env bash
# PostgreSQL returns the same sequence value twice, even though the first caller committed.
#
# Expected: a crash leaves gaps in a sequence, but never repeats a value from a committed transaction. The manual
# recommends committing before a value is used outside the database.
# Actual: one WAL record covers a batch of values. If a transaction that is still open wrote that record, other callers
# write nothing, so their commits flush nothing. After an immediate shutdown, the sequence goes back to before the
# batch. Without the open transaction, there is only a gap.
# Seen with PostgreSQL 18.6, with fsync and synchronous_commit on.
# Why it matters: a service that uses the database only for invoice numbers can give two invoices the same number. It
# takes a second client and a crash at the wrong moment, so tests don't catch it.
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

# Background writers would eventually flush the WAL. These settings postpone that.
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

echo "One client:  committed $alone. After the crash: $alone_after."
echo "Two clients: one holds $open in an open transaction, the other committed $shared. After the crash: $shared_after."
[ "$alone, $alone_after, $shared, $shared_after" = '1, 34, 2 3, 1 2 3' ] ||
  { echo "This has changed: expected 2 and 3 in both cases."; exit 1; }
