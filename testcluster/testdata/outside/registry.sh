#!/bin/sh -e
# registry.sh DIR [PREFIX] writes the files of a registry with album:1, album:2 and postgres:17. That is this machine's PostgreSQL,
# whatever its version. With PREFIX, the directory of another PostgreSQL, the registry also has that one as postgres:18.
here=$(realpath "$(dirname "$0")")
cd "$1"
"$here/postgres/image.sh"
tar -xf postgres.tar
mkdir -p empty/var/cache empty/uploads
mkdir -m 1777 empty/tmp
tar -C empty -cf dirs.tar .
tar -C "$here/album" -cf www.tar www

digest() { echo "sha256:$(sha256sum <"$1" | cut -c1-64)"; }
blob() {
  cp "$1" "$repository/blobs/$(digest "$1")"
  echo '{"mediaType": "application/vnd.oci.image.'"$2"'", "digest": "'"$(digest "$1")"'", "size": '"$(stat -c %s "$1")"'}'
}
image() { # NAME TAG LAYER..., with config.json
  repository=v2/$1 tag=$2 ids='' layers=''
  shift 2
  mkdir -p "$repository/blobs" "$repository/manifests"
  for layer; do ids="$ids,\"$(digest "$layer")\"" layers="$layers,$(blob "$layer" layer.v1.tar)"; done
  sed 's/^{/{"created": "2026-12-01T00:00:00Z", "os": "linux", "architecture": "'"$(dpkg --print-architecture)"'", "rootfs": {"type": "layers", "diff_ids": ['"${ids#,}"']}, /' config.json >config
  echo '{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": '"$(blob config config.v1+json)"', "layers": ['"${layers#,}"']}' >manifest
  cp manifest "$repository/manifests/$tag"
  cp manifest "$repository/manifests/$(digest manifest)"
  mkdir -p "$repository/tags"
  echo '{"tags": ['"$(ls "$repository/manifests" | sed '/^sha256/d; s/.*/"&"/' | paste -sd,)"']}' >"$repository/tags/list"
}

image postgres 17 client.tar dirs.tar server.tar
if [ -n "$2" ]; then
  # As in the official image of version 18, the data directory is below the volume.
  cp config.json config-17.json
  major=$("$2/bin/postgres" --version | grep -o '[0-9]*' | head -1)
  sed -i "s|PATH=|&$2/bin:|; s|PG_MAJOR=[0-9]*|PG_MAJOR=$major|; s|PGDATA=/var/lib/postgresql/data|PGDATA=/var/lib/postgresql/18/docker|; s|postgresql/data|postgresql|" config.json
  tar -cf newer.tar --exclude '*.a' -C / "${2#/}/bin" "${2#/}/lib" "${2#/}/share"
  tar -rhf newer.tar -C / $(ldd "$2/bin/postgres" "$2/bin/psql" | sed -n 's|.*=> /\(lib[^ ]*\) .*|\1|p' | sort -u)
  image postgres 18 client.tar dirs.tar server.tar newer.tar
  mv config-17.json config.json
fi
sed -i 's|"Entrypoint".*"Env"|"Cmd": ["sh", "-c", "trap exit TERM; httpd -fv -p 8000 -h /www \& wait"], "Env"|; s|, "PGDATA[^]]*||' config.json
sed -i 's|"Cmd"|"Labels": {"org.opencontainers.image.version": "1.4.0"}, &|' config.json
image album 1 client.tar dirs.tar www.tar
sed -i 's|1\.4\.0|2.0.0|' config.json
cp -r "$here/album/www" .
sed -i "s/'an album'/'the new album'/" www/cgi-bin/index.cgi
tar -cf www.tar www
image album 2 client.tar dirs.tar www.tar
