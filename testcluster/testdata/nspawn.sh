#!/bin/sh
# Boots a machine with systemd and sshd: nspawn.sh DIR NAME KEY. It has this machine's programs, and writes only to DIR.
# Run it in mount, PID, network and cgroup namespaces of its own. KEY is both the host key and the users' key.
set -eu
dir=$1 name=$2 key=$3 root=$1/root

mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup

mkdir -p "$root"
cd "$root"
mkdir -p usr etc root home/ann var/lib/dpkg/info var/lib/dpkg/updates var/log/nginx var/lib/nginx
mkdir -m 1777 var/tmp
touch var/lib/dpkg/status
for link in bin sbin lib lib64; do ln -s usr/$link $link; done
mkdir /run/upper /run/work # DIR may be on an overlay itself
mount -t overlay -o "lowerdir=/usr,upperdir=/run/upper,workdir=/run/work" overlay usr
rm -rf usr/lib/systemd/system/*.wants usr/lib/systemd/system-generators usr/sbin/policy-rc.d \
	usr/bin/isonomia usr/local/bin/isonomia usr/lib/systemd/system/isonomia.service

for file in passwd group alternatives os-release ld.so.cache pam.d security login.defs debian_version; do cp -a /etc/$file etc/; done
echo "127.0.0.1 localhost $name" >etc/hosts
echo 'ann:x:4321:4321::/home/ann:/bin/bash' >>etc/passwd
printf 'root:*:20000::::::\nann:%s:20000::::::\n' "$(perl -e 'print crypt("open sesame", q($6$salt$))')" >etc/shadow
echo 'ann ALL=(ALL) ALL' >etc/sudoers
echo 'printf "a greeting without a newline"' | tee root/.bashrc >home/ann/.bashrc

mkdir -p etc/ssh etc/systemd/system/multi-user.target.wants
cp "$key" "$key.pub" etc/ssh/
echo 'Authorized use only.' >etc/ssh/banner
cat >etc/ssh/sshd_config <<END
HostKey /etc/ssh/${key##*/}
AuthorizedKeysFile /etc/ssh/${key##*/}.pub
Banner /etc/ssh/banner
KexAlgorithms curve25519-sha256
DisableForwarding $([ "$name" = m1 ] && echo no || echo yes)
END
cat >etc/systemd/system/ssh.service <<END
[Unit]
Wants=systemd-journald.service
[Service]
RuntimeDirectory=sshd
ExecStart=/usr/sbin/sshd -D
END
ln -s ../ssh.service etc/systemd/system/multi-user.target.wants/
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id

status=133 # a reboot
while [ $status = 133 ]; do
	status=0
	systemd-nspawn --quiet --boot --directory "$root" --machine "$name" --register no --keep-unit --console pipe \
		--link-journal no --resolv-conf off --timezone off --capability CAP_NET_ADMIN,CAP_BPF --system-call-filter 'bpf pidfd_getfd keyctl' \
		-- --unit multi-user.target systemd.setenv=ISONOMIA_TEST_SHARED_MACHINE=1 || status=$?
done
