# Makes the namespaces of testkit.Systemd a machine on which programs can be installed. All changes are in its /run.
set -eEuo pipefail
[ "$INSIDE" ]
trap 'echo "line $LINENO failed: $BASH_COMMAND"; tail -n 30 /run/agent.log' ERR
export HOME=/run PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
unset TMPDIR
for dir in usr etc; do
  mkdir -p /run/overlay/$dir/{upper,work}
  mount -t overlay -o lowerdir=/$dir,upperdir=/run/overlay/$dir/upper,workdir=/run/overlay/$dir/work overlay /$dir
done
for dir in /var/lib /var/log /usr/local/bin; do mount -t tmpfs -o mode=755 tmpfs $dir; done
rm -rf /etc/isonomia /etc/dpkg/dpkg.cfg.d/* # hides the real machine's
mkdir -p /usr/lib/systemd/system
mount --bind /run/units /etc/systemd/system # this systemd reads only these two
mount --bind /run/systemd/system /usr/lib/systemd/system
mkdir /run/units/service.d
printf '[Service]\nStandardOutput=append:/run/agent.log\n' >/run/units/service.d/log.conf
ip link set lo up
hostname n1

await() {
  until "$@" >/run/awaited 2>&1; do
    [ $SECONDS -lt 110 ] || { echo "waited in vain for: $*"; cat /run/awaited; return 1; }
    sleep 0.2
  done
}
# says TEXT COMMAND...
says() {
  local said
  said=$("${@:2}" 2>&1) && [[ $said = *"$1"* ]] || { echo "${*:2} did not say '$1', or failed: $said"; return 1; }
}
property() { systemctl show --value --property "$1" "${2:-isonomia}"; }
