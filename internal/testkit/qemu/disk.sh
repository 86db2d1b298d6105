# Makes kernel, initrd and disk: a small Debian 13 with systemd and sshd at the address $1. Its gateway is $2, and key logs root in.
. /etc/os-release
sources=/etc/apt/sources.list.d/debian.sources
[ -e $sources ] || sources=/etc/apt/sources.list
release=trixie mirrors=mirrors.${sources##*.}
sed "s/$VERSION_CODENAME/$release/g" $sources >$mirrors
apt-config dump | sed -En '/^Acquire::(https?::|Check-|Retries)/p' >apt.conf

# An initrd with all drivers takes long to make, and longer to unpack under emulation.
mkdir -p initramfs-tools/conf.d
echo MODULES=list >initramfs-tools/conf.d/modules
printf '%s\n' virtio_pci virtio_blk ext4 >initramfs-tools/modules

# What mmdebstrap mounts ends with its namespace, even if it is killed.
unshare --mount mmdebstrap --variant=apt --aptopt=./apt.conf --dpkgopt=force-unsafe-io --essential-hook='cp -r initramfs-tools "$1/etc"' \
  --include=linux-image-amd64,systemd-sysv,udev,dbus,openssh-server,apparmor,runc $release root ./$mirrors
rm root/etc/dpkg/dpkg.cfg.d/99mmdebstrap # packages that tests install must survive a power cut

ssh-keygen -q -t ed25519 -N '' -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
echo vm >root/etc/hostname
echo '127.0.0.1 localhost vm' >root/etc/hosts
: >root/etc/resolv.conf
printf '%s\n' '[Match]' Driver=virtio_net '[Network]' "Address=$1" "Gateway=$2" >root/etc/systemd/network/wired.network
chroot root systemctl enable systemd-networkd
chroot root systemctl mask timers.target

mv root/boot/vmlinuz-* kernel
mv root/boot/initrd.img-* initrd
mkfs.ext4 -q -d root disk 6G
rm -r root apt.conf $mirrors initramfs-tools
