# Prints what must be known before a program can be chosen. It changes nothing.
export LC_ALL=C PATH="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH"
umask 022
echo "os=$(uname -s)"
echo "arch=$(uname -m)"
# Clones share a machine id, and containers a boot id.
echo "instance=$(cat /proc/sys/kernel/random/boot_id) $(readlink /proc/self/ns/pid)"
echo "machine=$(uname -n) $(cat /etc/machine-id)"
[ -d /run/systemd/system ] && echo systemd=yes
if [ -e /etc/debian_version ]; then
	echo format=deb
elif rpm -q rpm >/dev/null 2>&1; then
	echo format=rpm
fi
installed=$(systemctl show -p ExecStart isonomia.service 2>/dev/null | sed -n 's/^ExecStart={ path=\([^;]*\) ;.*/\1/p')
if [ -x "${installed:=/usr/local/bin/isonomia}" ]; then
	echo "installed=$installed"
	echo "sha256=$(sha256sum <"$installed" | cut -c1-64)"
	if { dpkg-query -S "$installed" || rpm -qf "$installed"; } >/dev/null 2>&1; then echo packaged=yes; fi
fi
