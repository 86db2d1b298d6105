#!/bin/sh -e
# Makes two images in the current directory, of this machine's PostgreSQL and busybox: postgres.tar, and psql.tar for clients.
here=$(realpath "$(dirname "$0")")
pg=$(ls -d /usr/lib/postgresql/* | tail -1)
share=/usr/share/postgresql/${pg##*/}
mkdir -p image/client/bin image/server/etc image/server/var/run/postgresql image/server/var/lib/postgresql/data
cd image
layer() {
  name=$1 && shift
  cp --parents -RL "$@" $(ldd "$@" 2>/dev/null | grep -o '/lib[^ ]* (' | tr -d '(' | sort -u) $name
  tar -C $name -cf $name.tar .
}
save() {
  echo '{"config": {'"$2"' "Env": ["PATH=/bin:'$pg'/bin", "PGDATA=/var/lib/postgresql/data", "PG_MAJOR='${pg##*/}'"]}}' >config.json
  echo '[{"Config": "config.json", "Layers": ['"$3"']}]' >manifest.json
  tar -cf ../$1 config.json manifest.json *.tar
}

for name in $(busybox --list | grep -vx 'busybox\|setpriv'); do ln -s busybox "client/bin/$name"; done
layer client /bin/busybox $pg/bin/psql
save psql.tar '' '"client.tar"'

cp "$here/entrypoint" server
chmod 1777 server/var/run/postgresql
printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n' >server/etc/passwd
layer server /usr/bin/setpriv /usr/share/zoneinfo/UTC $(ls -d $share/* | grep -v '/man$\|/extension$') $share/extension/plpgsql* \
  $(for p in postgres initdb pg_ctl pg_isready pg_dump pg_restore pg_dumpall pg_basebackup pg_checksums pg_controldata pg_rewind; do echo $pg/bin/$p; done) \
  $(for l in plpgsql dict_snowball libpqwalreceiver; do echo $pg/lib/$l.so; done)
# An extension that no node has.
cp $pg/lib/fuzzystrmatch.so server$pg/lib/own.so
echo "default_version = '1'" >server$share/extension/own.control
echo "CREATE FUNCTION soundex(text) RETURNS text AS 'own' LANGUAGE C STRICT IMMUTABLE;" >server$share/extension/own--1.sql
tar -C server -rf server.tar .$pg/lib/own.so .$share/extension/own.control .$share/extension/own--1.sql
save postgres.tar '"Entrypoint": ["/entrypoint"], "Cmd": ["postgres"], "StopSignal": "SIGINT", "Volumes": {"/var/lib/postgresql/data": {}},' '"client.tar", "server.tar"'
rm -r ../image
