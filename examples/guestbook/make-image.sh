#!/bin/sh -e
# Compiles the guestbook, and packs it into guestbook.tar in the format of docker save. Needs only Go and tar.
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
CGO_ENABLED=0 go build -ldflags '-s -w' -o "$work/guestbook" .
tar -C "$work" --owner 0 --group 0 --mode 755 --mtime @0 -cf "$work/layer.tar" guestbook
echo '{"config": {"Cmd": ["/guestbook"]}}' >"$work/config.json"
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >"$work/manifest.json"
tar -C "$work" -cf guestbook.tar config.json manifest.json layer.tar
