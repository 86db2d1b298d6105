# Makes kernel, busybox and modules/ from Debian's packages for the architecture $1.
# It only unpacks them, and apt gets lists of its own: this machine boots and installs as before.
sources=/etc/apt/sources.list.d/debian.sources
[ -e $sources ] || sources=/etc/apt/sources.list
mkdir -p work/lists/partial work/none modules
cd work
cat >apt.conf <<END
#clear APT::Architectures;
#clear APT::Update;
APT::Architecture "$1";
Acquire::Languages "none";
Dir::Etc { SourceList "$sources"; SourceParts "$PWD/none"; };
Dir::State { Lists "$PWD/lists"; Status "/dev/null"; };
Dir::Cache "$PWD";
END
apt-get -c apt.conf update
image=$(apt-cache -c apt.conf depends "linux-image-cloud-$1" | awk '/Depends: linux-image/ { print $2; exit }')
apt-get -c apt.conf download "$image" busybox-static
for package in *.deb; do dpkg-deb -x "$package" root; done
cd ..

mv work/root/boot/vmlinuz-* kernel
find work/root -path '*/bin/busybox' -exec mv {} . \;
find work/root \( -name 'virtio*.ko*' -o -name '*failover.ko*' \) -exec mv {} modules \;
rm -r work
