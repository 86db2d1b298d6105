# Makes kernel and disk: a small Debian of the release $1 with systemd and sshd. key logs root in. $2 is uml, or qemu, which also gets an initrd.
. /etc/os-release
sources=/etc/apt/sources.list.d/debian.sources
[ -e $sources ] || sources=/etc/apt/sources.list
release=$1 kind=$2 mirrors=mirrors.${sources##*.}
sed "s/$VERSION_CODENAME/$release/g" $sources >$mirrors
apt-config dump | sed -En '/^Acquire::(https?::|Check-|Retries)/p' >apt.conf

[ $kind = uml ] && packages=user-mode-linux,kmod || packages=linux-image-amd64,klibc-utils,cpio,apparmor,crun,ufw

# What mmdebstrap mounts ends with its namespace, even if it is killed.
INITRD=No unshare --mount mmdebstrap --variant=apt --aptopt=./apt.conf --dpkgopt=force-unsafe-io \
  --include=$packages,systemd-sysv,udev,dbus,openssh-server,runc,drbd-utils,xfsprogs,iproute2,procps,sqlite3 $release root ./$mirrors
rm root/etc/dpkg/dpkg.cfg.d/99mmdebstrap # packages that tests install must survive a power cut

ssh-keygen -q -t ed25519 -N '' -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
rm -f root/etc/hostname
echo '127.0.0.1 localhost' >root/etc/hosts
: >root/etc/resolv.conf
[ $release = bookworm ] || chroot root /usr/lib/systemd/systemd-update-done

# Each process of a boot is slow, under emulation up to a second. So no hardware is probed; udev hears only of new devices.
chroot root systemctl mask timers.target getty.target e2scrub_reap modprobe@ dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount \
  sys-kernel-tracing.mount $(printf 'systemd-%s ' udev-trigger udev-load-credentials binfmt logind journal-flush random-seed remount-fs modules-load)
rm root/usr/lib/systemd/system-generators/*
printf '%s\n' '[Unit]' Before=network.target Wants=network.target '[Service]' Type=oneshot 'ExecStart=ip -batch /etc/wired' >root/etc/systemd/system/wired.service
chroot root systemctl add-wants multi-user.target wired.service
printf '%s\n' 'UsePAM no' 'HostKey /etc/ssh/ssh_host_ed25519_key' >root/etc/ssh/sshd_config.d/quick.conf

prepare_qemu() {
  # Compiling all hundred profiles takes a minute of each boot. Those for the runtimes and for the programs in test images stay active.
  mkdir -p root/etc/apparmor.d/disable
  for profile in $(find root/etc/apparmor.d -maxdepth 1 -type f ! -name runc ! -name crun ! -name unprivileged_userns ! -name busybox -printf '%f\n'); do
    ln -s ../$profile root/etc/apparmor.d/disable/
  done
  version=$(ls root/lib/modules)
  modules() { chroot root modprobe -S $version -a --show-depends "$@" | awk '$1 == "insmod" && !seen[$2]++ { print "root" $2 }'; }
  early='virtio_pci virtio_blk virtio_net virtio_rng crc32c_generic ext4'
  modules $early 9p 9pnet_virtio xfs drbd loop overlay nf_tables nf_nat | grep '\.xz$' | xargs -r unxz
  chroot root depmod $version
  mkdir -p root/early/usr/lib root/early/dev root/early/root
  ln -s usr/lib root/early/lib
  cp root/usr/lib/klibc-*.so root/early/usr/lib
  cp root/usr/lib/klibc/bin/* $(modules $early) root/early
  cat >root/early/init <<END
#!/sh
$(modules $early | sed 's|.*/|/insmod /|')
/mount -t devtmpfs dev /dev
/mount -t ext4 /dev/vda /root
/mount -o move /dev /root/dev
exec /run-init /root /sbin/init
END
  chmod +x root/early/init
  chroot root sh -c 'cd early; find . | cpio --quiet -o -H newc; rm -r /early' >initrd

  mv root/boot/vmlinuz-* kernel
}

prepare_uml() {
  mkdir -p root/usr/lib/modules
  mv root/usr/lib/uml/modules/* root/usr/lib/modules
  chroot root depmod $(ls root/usr/lib/modules)
  mv root/usr/bin/linux.uml kernel
}

prepare_$kind
mkfs.ext4 -q -d root disk 12G
rm -r root apt.conf $mirrors
