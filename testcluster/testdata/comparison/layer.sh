#!/bin/sh
# layer.sh RELEASE DIR makes DIR/layer.tar: busybox, and a web server that tells what its container has.
set -eu
mkdir "$2/root"
cd "$2/root"
mkdir -p bin etc tmp data cache www/cgi-bin
cp /bin/busybox bin
for library in $(ldd /bin/busybox 2>/dev/null | grep -o '/[^ ]*'); do cp --parents "$library" .; done
for program in sh cat echo id true httpd; do ln -s busybox bin/$program; done
echo root:x:0:0::/:/bin/sh >etc/passwd
echo "$1" >release

cat >start <<'END'
#!/bin/sh
trap 'exit 0' TERM
PROCESS=$(cat /proc/sys/kernel/random/uuid) httpd -f -p 80 -h /www &
wait
END

cat >www/cgi-bin/facts <<'END'
#!/bin/sh
file() {
  value=
  [ ! -f "$2" ] || read -r value <"$2"
  echo "$1=$value"
}
printf 'Content-Type: text/plain\r\n\r\n'
echo "process=$PROCESS"
echo "greeting=$GREETING"
file release /release
file conf /etc/site.conf
file data /data/note
file cache /cache/note
file scratch /note
END

chmod +x start www/cgi-bin/facts
tar --owner=0 --group=0 --mode=go=rX -cf ../layer.tar .
