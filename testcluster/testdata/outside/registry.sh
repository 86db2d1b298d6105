#!/bin/sh -e
# registry.sh DIR writes the files of a registry with album:1 and postgres:17. That is this machine's PostgreSQL, whatever its version.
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
  sed 's/^{/{"os": "linux", "architecture": "'"$(dpkg --print-architecture)"'", "rootfs": {"type": "layers", "diff_ids": ['"${ids#,}"']}, /' config.json >config
  echo '{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": '"$(blob config config.v1+json)"', "layers": ['"${layers#,}"']}' >manifest
  cp manifest "$repository/manifests/$tag"
  cp manifest "$repository/manifests/$(digest manifest)"
}

image postgres 17 client.tar dirs.tar server.tar
sed -i 's|"Entrypoint".*"Env"|"Cmd": ["sh", "-c", "trap exit TERM; httpd -fv -p 8000 -h /www \& wait"], "Env"|; s|, "PGDATA[^]]*||' config.json
image album 1 client.tar dirs.tar www.tar
