#!/bin/bash
# base.sh FILE makes the layer that all images share, from Debian's packages. It installs nothing on the machine.
set -euo pipefail
packages='bash coreutils dash findutils grep hostname sed tar gosu curl apache2-bin libapache2-mod-php php-mysql wordpress
  wordpress-theme-twentytwentyone mariadb-server-core postgresql redis-server gunicorn python3-psycopg2 python3-redis supervisor nginx'
unused='perl|llvm|libz3|locales|l10n|^base-files|^mariadb-client$|-gd$|aom|av1|x265|fonts|magic'
work=$(mktemp -d "$1.XXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
for dir in bin sbin lib lib64; do mkdir -p root/usr/$dir; ln -s usr/$dir root/$dir; done
unpack() { tar -C root -x --keep-directory-symlink --exclude='*/share/'{doc,man,locale,info} --exclude=bitcode; }

apt-get -s -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= --no-install-recommends install $packages |
  awk '/^Inst/ { print $2 }' | grep -vE "$unused" | xargs apt-get -qq -o APT::Sandbox::User=root download
for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | unpack; done

# What the packages' scripts would do.
cd root
mkdir -p root run usr/local/bin
install -dm 1777 tmp var/tmp
ln -sfn /run var/run
for account in root:0 www-data:33 redis:997 mysql:998 postgres:999 app:1000 nobody:65534; do
  name=${account%:*} id=${account#*:}
  echo "$name:x:$id:$id::/:/bin/sh" >>etc/passwd
  echo "$name:x:$id:" >>etc/group
done
chroot . bash -ec 'ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin
ln -s /usr/lib/apache2/modules/libphp*.so /usr/lib/apache2/modules/libphp.so
rm -f /usr/share/wordpress/{.htaccess,wp-config.php}
find /usr/share/wordpress -xtype l -delete
python3 -c "import gunicorn.app.wsgiapp, psycopg2, redis, sqlite3, supervisor.supervisord, supervisor.supervisorctl"'
tar --numeric-owner -cf ../layer.tar .
mv ../layer.tar "$1"
