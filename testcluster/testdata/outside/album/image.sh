#!/bin/sh -e
# Makes busybox.tar in the current directory: an image of this machine's busybox, as docker save would write it.
mkdir -p image/root/bin
cd image
cp --parents -L $(ldd /bin/busybox | grep -o '/lib[^ ]*') root || true # a static one has no libraries
cp /bin/busybox root/bin
for name in sh httpd head sleep sync find md5sum sed; do ln -s busybox root/bin/$name; done
tar -C root -cf layer.tar .
echo '{"config": {"Env": ["PATH=/bin"]}}' >config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >manifest.json
tar -cf ../busybox.tar config.json manifest.json layer.tar
rm -r ../image
