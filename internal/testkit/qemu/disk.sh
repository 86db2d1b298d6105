# Makes kernel, initrd and disk: a small Debian of the release $1 with systemd and sshd. key logs root in.
. /etc/os-release
sources=/etc/apt/sources.list.d/debian.sources
[ -e $sources ] || sources=/etc/apt/sources.list
release=$1 mirrors=mirrors.${sources##*.}
sed "s/$VERSION_CODENAME/$release/g" $sources >$mirrors
apt-config dump | sed -En '/^Acquire::(https?::|Check-|Retries)/p' >apt.conf

# An initrd with all drivers takes long to make, and longer to unpack under emulation.
mkdir -p initramfs-tools/conf.d
echo MODULES=list >initramfs-tools/conf.d/modules
printf '%s\n' virtio_pci virtio_blk ext4 >initramfs-tools/modules

# What mmdebstrap mounts ends with its namespace, even if it is killed.
unshare --mount mmdebstrap --variant=apt --aptopt=./apt.conf --dpkgopt=force-unsafe-io --essential-hook='cp -r initramfs-tools "$1/etc"' \
  --include=linux-image-amd64,systemd-sysv,udev,dbus,openssh-server,apparmor,runc,crun,drbd-utils,xfsprogs,iproute2,sqlite3,ufw $release root ./$mirrors
rm root/etc/dpkg/dpkg.cfg.d/99mmdebstrap # packages that tests install must survive a power cut

ssh-keygen -q -t ed25519 -N '' -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
rm -f root/etc/hostname
echo '127.0.0.1 localhost' >root/etc/hosts
: >root/etc/resolv.conf
chroot root systemctl enable systemd-networkd systemd-network-generator
chroot root systemctl mask timers.target getty.target e2scrub_reap.service
[ $release = bookworm ] || chroot root /usr/lib/systemd/systemd-update-done
# The profiles of a hundred programs that are not installed take a minute to compile.
find root/etc/apparmor.d -maxdepth 1 -type f ! -name runc ! -name crun ! -name unprivileged_userns -delete

mv root/boot/vmlinuz-* kernel
mv root/boot/initrd.img-* initrd
mkfs.ext4 -q -d root disk 12G
rm -r root apt.conf $mirrors initramfs-tools
