#!/usr/bin/env bash
# PostgreSQL rejects taking 3 from a stock of 10, on the grounds that the stock must not be negative.
#
# Expected: in INSERT ... ON CONFLICT DO UPDATE, a CHECK constraint applies to the row that is finally stored.
# Actual: it is first applied to the row that would have been inserted, even if the key exists and that row is never
# stored. The usual "add this amount" upsert therefore fails for every negative amount. MERGE works.
# Seen with PostgreSQL 18.6.
# Why it matters: the error has the same code and constraint name as for a stock that really is too small. A program
# that treats it as "sold out" turns every customer away from a full shelf.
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

sql -c "CREATE TABLE stock (item text PRIMARY KEY, count int CONSTRAINT enough CHECK (count >= 0))"
add() {
  sql -v VERBOSITY=sqlstate -c "INSERT INTO stock VALUES ('lamp', $1)
    ON CONFLICT (item) DO UPDATE SET count = stock.count + excluded.count RETURNING count" 2>&1 || true
}
merge() {
  sql -v VERBOSITY=sqlstate -c "MERGE INTO stock USING (VALUES ('lamp', $1)) AS change (item, amount)
    ON stock.item = change.item
    WHEN MATCHED THEN UPDATE SET count = count + amount
    WHEN NOT MATCHED THEN INSERT VALUES (change.item, amount) RETURNING count" 2>&1 || true
}
seen="ON CONFLICT adds 4: $(add 4)
ON CONFLICT adds 6: $(add 6)
ON CONFLICT adds -3: $(add -3)
MERGE adds -3: $(merge -3)
MERGE adds -8: $(merge -8)"
echo "$seen"
[ "$(awk '{ print $NF }' <<<"$seen" | xargs)" = '4 10 23514 7 23514' ] ||
  { echo "This has changed: expected ON CONFLICT to reject -3."; exit 1; }
