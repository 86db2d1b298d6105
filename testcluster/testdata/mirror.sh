# Takes a vital file of each package away from a machine of the lab, and gives its apt a mirror that brings it back.
mkdir -p /etc/apt/apt.conf.d /etc/apt/preferences.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial /var/log/apt /var/mirror
cd /var/mirror
package() {
	name=$1
	shift
	mkdir -p $name/DEBIAN
	cp --parents "$@" $name
	rm "$@"
	printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: b\n' $name | tee $name/DEBIAN/control >>Packages
	dpkg-deb -Znone -b $name
	printf 'Filename: ./%s.deb\nSize: %s\nSHA256: %s\n\n' $name $(stat -c %s $name.deb) $(sha256sum <$name.deb | cut -c1-64) >>Packages
}
package runc /usr/sbin/runc
package postgresql /usr/lib/postgresql/*/bin/initdb /usr/lib/postgresql/*/bin/postgres
package python3-venv /usr/lib/python3*/ensurepip/__main__.py
rm -f /usr/bin/runc /usr/bin/crun
echo 'deb [trusted=yes] file:/var/mirror ./' >/etc/apt/sources.list
