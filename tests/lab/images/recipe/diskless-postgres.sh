# PostgreSQL for a guest without a disk: its database is as small as pgbench makes one, and is unpacked into memory.
bin=$(echo /usr/lib/postgresql/*/bin)
as="setpriv --reuid=$(id -u postgres) --regid=$(id -g postgres) --clear-groups"
install -d -m 700 -o postgres -g postgres /data
$as "$bin/initdb" --pgdata=/data --no-locale --encoding=UTF8 --data-checksums --wal-segsize=1 --auth-local=trust >/dev/null
cat >>/data/postgresql.conf <<'END'
listen_addresses = '*'
unix_socket_directories = '/data'
dynamic_shared_memory_type = sysv
timezone = GMT
log_timezone = GMT
jit = off
shared_buffers = 24MB
max_connections = 32
min_wal_size = 2MB
max_wal_size = 32MB
END
echo 'host all all samenet scram-sha-256' >>/data/pg_hba.conf
export PGHOST=/data
$as "$bin/pg_ctl" --pgdata=/data --silent start
$as "$bin/psql" -q -v ON_ERROR_STOP=1 -c "CREATE ROLE lab SUPERUSER LOGIN PASSWORD 'lab'" -c 'CREATE DATABASE lab OWNER lab'
$as "$bin/pgbench" -q -i -s 1 lab
$as "$bin/psql" -q -v ON_ERROR_STOP=1 -d lab -c 'VACUUM FREEZE ANALYZE' -c 'DROP DATABASE postgres' \
	-c 'ALTER DATABASE template0 IS_TEMPLATE false' -c 'DROP DATABASE template0'
$as "$bin/pg_ctl" --pgdata=/data --silent stop
$as "$bin/pg_resetwal" /data
tar -C /data --numeric-owner -cf /data.tar .

cat >/serve <<END
# A guest that has a disk has mounted the database already.
[ -d /data ] || { mkdir /data && mount -t tmpfs -o size=90% data /data && tar -C /data -xf /data.tar && rm /data.tar; }
chown -R $(id -u postgres) /data && chmod 700 /data
exec /usr/bin/$as $bin/postgres -D /data
END
ls -d /serve /data.tar /usr/bin/setpriv "$bin/postgres" "$bin/../lib/plpgsql.so" /usr/share/postgresql/*/timezonesets | xargs realpath -s >/diskless.list
