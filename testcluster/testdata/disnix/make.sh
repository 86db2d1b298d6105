#!/bin/sh
# Makes in the current directory what Disnix leaves behind: a Nix store, a manifest, and a state directory of Dysnomia.
set -eu
export NIX_REMOTE="$PWD" NIX_CONFIG="build-users-group ="
S=/nix/store/00000000000000000000000000000000

register() {
	path=$1
	shift
	printf '%s\n' "$path" "$(nix-hash --type sha256 ".$path")" 1 "" $# "$@" | nix-store --load-db
}

# A program whose interpreter and libraries are in the store alone.
mkdir -p .$S-libc/lib .$S-busybox/bin .$S-webApp .$S-pageData .$S-legacy/bin .$S-unrelated
busybox=$(command -v busybox)
cp $(ldd "$busybox" | grep -o '/[^ ]*') .$S-libc/lib
cp "$busybox" .$S-busybox/bin
patchelf --set-interpreter "$S-libc/lib/$(basename "$(patchelf --print-interpreter "$busybox")")" .$S-busybox/bin/busybox
patchelf --force-rpath --set-rpath $S-libc/lib .$S-busybox/bin/busybox
ln -s $S-busybox/bin/busybox .$S-busybox/bin/sh
ln -s /etc/passwd .$S-busybox/passwd

cat >.$S-webApp/webApp.json <<EOF
{"process": "$S-busybox/bin/sh", "args": ["-c", "exec busybox httpd -f -p \${PORT} -h \${PAGES}"],
 "path": ["$S-busybox"], "directory": "$S-busybox", "environment": {"PORT": 5000, "PAGES": "/srv/pages"}}
EOF
echo "mkdir uploads" >.$S-pageData/.dysnomia-fileset
printf '#!%s\necho "wrapper does $1"\n' $S-busybox/bin/sh >.$S-legacy/bin/wrapper
chmod +x .$S-legacy/bin/wrapper

register $S-libc
register $S-unrelated
register $S-pageData
register $S-busybox $S-libc
register $S-webApp $S-busybox
register $S-legacy $S-busybox

mapping() { echo "<mapping><service>$1</service><container>$2</container><target>n2</target></mapping>"; }
service() { echo "<service name='$1'><name>$1</name><type>$2</type><pkg>$S-$1</pkg><dependsOn>${3-}</dependsOn></service>"; }
cat >manifest.xml <<EOF
<manifest version="2">
  <services>$(service pageData fileset) $(service webApp managed-process "$(mapping pageData fileset)") $(service legacy wrapper)</services>
  <infrastructure><target name="n2"/></infrastructure>
  <serviceMappings>$(mapping pageData fileset) $(mapping webApp managed-process) $(mapping legacy wrapper)</serviceMappings>
  <snapshotMappings>$(mapping pageData fileset)</snapshotMappings>
</manifest>
EOF

mkdir -p uploads dysnomia/snapshots/fileset/pageData/id dysnomia/generations/fileset/pageData
echo "from Disnix" >uploads/note
tar cJf dysnomia/snapshots/fileset/pageData/id/state.tar.xz uploads
ln -s ../../../snapshots/fileset/pageData/id dysnomia/generations/fileset/pageData/1
