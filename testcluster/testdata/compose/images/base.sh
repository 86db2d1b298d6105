#!/bin/bash
# base.sh NAME FILE makes the lowest layer of images: gitea, node-red, or debian for all others. It installs nothing on the machine.
set -euo pipefail
unused='perl|llvm|libz3|locales|l10n|^base-files|^mariadb-client$|-gd$|aom|av1|x265|fonts|magic'

unpack() { tar -C root -x --keep-directory-symlink --exclude='*/share/'{doc,man,locale,info} --exclude=bitcode; }

from_debian() {
  apt-get -s -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= --no-install-recommends install bash coreutils dash "$@" |
    awk '/^Inst/ { print $2 }' | grep -vE "$unused" | xargs apt-get -qq -o APT::Sandbox::User=root download
  for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | unpack; done
  mkdir -p root/{root,run,usr/local/{bin,lib}}
  install -dm 1777 root/{tmp,var/tmp}
  ln -sfn /run root/var/run
  accounts root:0 nobody:65534
}

from_conda() { micromamba create -qy -p "$PWD/conda" --override-channels -c conda-forge "$@"; }

# Each is NAME:ID, or NAME:ID:HOME.
accounts() {
  for account; do
    IFS=: read -r name id home <<<"$account"
    echo "$name:x:$id:$id::${home:-/}:/bin/sh" >>root/etc/passwd
    echo "$name:x:$id:" >>root/etc/group
  done
}

make_debian() {
  from_debian findutils grep hostname sed tar gosu curl apache2-bin libapache2-mod-php php-mysql wordpress wordpress-theme-twentytwentyone \
    mariadb-server-core postgresql redis-server gunicorn python3-psycopg2 python3-redis supervisor nginx
  accounts www-data:33 redis:997 mysql:998 postgres:999 app:1000
  # What the packages' scripts would do.
  chroot root bash -ec 'ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin
ln -s /usr/lib/apache2/modules/libphp*.so /usr/lib/apache2/modules/libphp.so
rm -f /usr/share/wordpress/{.htaccess,wp-config.php}
find /usr/share/wordpress -xtype l -delete
python3 -c "import gunicorn.app.wsgiapp, psycopg2, redis, sqlite3, supervisor.supervisord, supervisor.supervisorctl"'
}

make_gitea() {
  from_debian git gosu openssh-server s6
  accounts sshd:22 git:1000:/data/git
  from_conda --no-deps gitea=1.25.5
  cp conda/bin/gitea root/usr/local/bin
}

make_node-red() {
  from_debian curl
  accounts node-red:1000:/usr/src/node-red
  install -d -o 1000 -g 1000 root/data
  from_conda nodejs=22
  cp conda/bin/node root/usr/local/bin
  ldd conda/bin/node | awk '$3 ~ "/conda/" { print $3 }' | xargs cp -t root/usr/local/lib
  # Node.js would ignore the system's certificates, which a proxy before the npm registry needs.
  export NODE_EXTRA_CA_CERTS=${NODE_EXTRA_CA_CERTS:-/etc/ssl/certs/ca-certificates.crt}
  mkdir -p root/usr/src/node-red
  (cd root/usr/src/node-red && echo '{}' >package.json && PATH=$work/conda/bin:$PATH npm install --ignore-scripts --no-audit --loglevel error node-red@5.0.7)
}

work=$(mktemp -d "$2.XXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
for dir in bin sbin lib lib64; do mkdir -p root/usr/$dir; ln -s usr/$dir root/$dir; done
"make_$1"
tar -C root --numeric-owner -cf layer.tar .
mv layer.tar "$2"
