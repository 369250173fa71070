#!/bin/sh
# Starts the host's PostgreSQL with the variables that the image "postgres" reads.
set -eu

# PostgreSQL does not run as root, the user of many CI containers.
[ "$(id -u)" != 0 ] || exec unshare --map-user=65534 --map-group=65534 sh "$0"
# Debian does not put the server on the PATH.
for directory in /usr/lib/postgresql/*/bin; do PATH="$PATH:$directory"; done

if [ ! -e "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" |
    initdb --username="$POSTGRES_USER" --pwfile=/dev/stdin --auth=scram-sha-256 --no-sync
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  echo "CREATE DATABASE \"$POSTGRES_USER\"" | postgres --single -F postgres
fi

postgres -h 0.0.0.0 -k "" -F &
# The image's stop signal is SIGINT.  After SIGTERM, the server would wait for its clients.
trap 'kill -INT $!; wait $!; exit' TERM
wait $!
