//go:build linux

package testcluster

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// databaseImage writes db.tar with this machine's $programs and $files. As in the official images, the entry point begins as
// root, takes options for the server, and fills an empty directory through a server without a port.
const databaseImage = `mkdir -p root/etc root/bin root/data root/var/run/postgresql root/run/mysqld; chmod 777 root/var/run/* root/run/*
programs="$programs $(for p in sh cat chown dd id sleep setpriv; do echo /bin/$p; done)"
cp --parents -RL $programs $files $(ldd $programs 2>/dev/null | grep -o '/lib[^ ]* (' | tr -d '(' | sort -u) root
printf 'root:x:0:0::/:/bin/sh\ndb:x:999:999::/:/bin/sh\n' > root/etc/passwd
cat > root/entry <<END
#!/bin/sh -e
case \$1 in -*) set -- $server "\$@";; esac
[ \$(id -u) != 0 ] || { chown 999 /data; exec setpriv --reuid 999 --regid 999 --clear-groups /entry "\$@"; }
[ -e /data/filled ] || { $fill; : > /data/filled; }
exec "\$@"
END
chmod +x root/entry; tar -C root -cf layer.tar .
echo '{"config": {"Entrypoint": ["/entry"], "Cmd": ["'$server'"], "WorkingDir": "/data", "Volumes": {"/data": {}},
 "Env": ["PATH=/bin:/usr/bin:/usr/sbin:'$pg'/bin", "PGDATA=/data", "'$version'"]}}' > config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf db.tar config.json manifest.json layer.tar
sed -i "s/$version/$unfit/" config.json; tar -cf unfit.tar config.json manifest.json layer.tar`

// imageDatabase has the scripts that differ between engines. All but image run in the service.
type imageDatabase struct {
	needs, image, service string
	state                 string // the service that has the data
	write                 string // sets the value to %s
	read, damage, finding string
}

const (
	askPostgreSQL = `PGPASSWORD=$(cat $POSTGRES_PASSWORD_FILE) psql -h 127.0.0.1 -p 5544 -U shop postgres -Atq -c `
	askMariaDB    = `mariadb -uroot -p$MARIADB_ROOT_PASSWORD -N shop -e `
	askRedis      = `REDISCLI_AUTH=hush-hush redis-cli `
	spoil         = `dd if=/bin/sh conv=notrunc bs=1000 count=2 `
)

var (
	postgreSQLImage = imageDatabase{
		needs: "/usr/lib/postgresql/*/bin/initdb",
		image: `pg=$(ls -d /usr/lib/postgresql/* | tail -1) server=postgres version=PG_MAJOR=${pg##*/} unfit=PG_MAJOR=99
share=/usr/share/postgresql/${pg##*/}
programs=$(cd $pg; realpath -s bin/postgres bin/initdb bin/psql bin/pg_ctl bin/pg_isready bin/pg_dump* bin/pg_amcheck bin/pg_basebackup lib/plpgsql.so lib/dict_snowball.so lib/amcheck.so)
files="$(ls -d $share/* | grep -v '/man$\|/extension$') $share/extension/plpgsql* $share/extension/amcheck* /usr/share/zoneinfo/UTC"
fill='initdb -N --no-locale -A md5 -U shop --pwfile $POSTGRES_PASSWORD_FILE; pg_ctl -o "-c listen_addresses= -p 5544" start; sleep 1
PGPASSWORD=$(cat $POSTGRES_PASSWORD_FILE) psql -p 5544 -U shop postgres -c "CREATE TABLE t (v text PRIMARY KEY)"; pg_ctl stop'`,
		service: `command: -c listen_addresses=* -p 5544 -c fsync=off, stop_signal: SIGINT, volumes: ["db:/data"], secrets: [pw],
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/pw}`,
		state:   "volume-db",
		write:   askPostgreSQL + `"DELETE FROM t; INSERT INTO t VALUES ('%s')"`,
		read:    askPostgreSQL + `"TABLE t"`,
		damage:  spoil + `seek=8 of=$(` + askPostgreSQL + `CHECKPOINT -c "SELECT pg_relation_filepath('t_pkey')")`,
		finding: "t_pkey",
	}
	mariaDBImage = imageDatabase{
		needs: "/usr/sbin/mariadbd",
		image: `server=mariadbd version=MARIADB_VERSION=99 unfit=MYSQL_VERSION=8.4 files=$(ls -d /usr/share/mysql /usr/share/mariadb 2>/dev/null || :)
programs="/usr/sbin/mariadbd $(for p in mariadb mariadb-dump mariadb-install-db my_print_defaults sed dirname mkdir chmod; do echo /usr/bin/$p; done)"
fill='mariadb-install-db --force --datadir=/data --innodb-log-file-size=4M --skip-test-db --auth-root-authentication-method=normal
"$@" --skip-networking & until mariadb -uroot -e "DO 1"; do sleep 0.2; done
mariadb -uroot -e "CREATE DATABASE shop; CREATE TABLE shop.t (v text); SET PASSWORD = PASSWORD(\"$MARIADB_ROOT_PASSWORD\"); SHUTDOWN"; wait'`,
		service: `command: --datadir=/data --innodb-log-file-size=4M, environment: {MARIADB_ROOT_PASSWORD: $PASSWORD}`,
		state:   "db",
		write:   askMariaDB + `"DELETE FROM t; INSERT INTO t VALUES ('%s')"`,
		read:    askMariaDB + `"SELECT v FROM t"`,
		damage:  askMariaDB + `"CREATE TABLE u ENGINE=MyISAM SELECT REPEAT('x', 900) FROM seq_1_to_99; FLUSH TABLES"; ` + spoil + `seek=8 of=shop/u.MYD`,
		finding: "shop.u",
	}
	redisImage = imageDatabase{
		needs:   "/usr/bin/redis-server",
		image:   `server=redis-server version=REDIS_VERSION=99 unfit=REDIS_VERSION=6.2 programs="/usr/bin/redis-server /usr/bin/redis-cli" fill="sleep 1"`,
		service: `command: [--requirepass, $PASSWORD], x-isonomia: {database: redis}`,
		state:   "db",
		write:   askRedis + `SET v %s > /dev/null`,
		read:    askRedis + `GET v`,
		damage:  spoil + `of=dump.rdb`,
		finding: "does not start",
	}
)

func TestDatabasesInImages_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc")
	n := real(t, 1).Node(0)
	for name, db := range map[string]imageDatabase{"postgresql": postgreSQLImage, "mariadb": mariaDBImage, "redis": redisImage} {
		t.Run(name, func(t *testing.T) { db.isDatabase(newVolumeProject(t, n, name)) })
	}
}

func (db imageDatabase) deploy(p volumeProject, image string, client int) Result {
	p.write("compose.yaml", fmt.Sprintf(`x-quick: &quick {healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}
services:
  db: {<<: *quick, image: ./%s.tar, %s}
  app: {<<: *quick, image: ./one.tar, tmpfs: /data, stop_signal: SIGKILL, depends_on: [db], environment: {VERSION: %d}}
volumes: {db: }
secrets: {pw: {environment: PASSWORD}}
`, image, db.service, client))
	return p.cli("deploy", "--yes", p.dir)
}

func (db imageDatabase) isDatabase(p volumeProject) {
	needs(p.T, db.needs)
	build := exec.Command("sh", "-ec", db.image+"\n"+databaseImage)
	build.Dir = p.dir
	if out, err := build.CombinedOutput(); err != nil {
		p.Fatalf("%v: %s", err, out)
	}
	p.write(".env", "PASSWORD=hush-hush\n")
	deployed(p.T, db.deploy(p, "db", 1))
	p.prints("db", "cat filled; : > /tmp/same-start; "+fmt.Sprintf(db.write, "before"), "")

	if db == mariaDBImage { // the example of exec --help, and a line whose flags are also isonomia's
		says(p.T, p.cli("exec", "db", "sh", "-c", `mariadb-dump -A -p"$MARIADB_ROOT_PASSWORD"`), ExitDone, "('before')")
		says(p.T, p.cli("exec", "-e", "MYSQL_PWD=hush-hush", "db", "mariadb-dump", "-h", "localhost", "-uroot", "shop"), ExitDone, "('before')")
	}

	deployed(p.T, db.deploy(p, "db", 2))
	p.prints("db", fmt.Sprintf(db.write, "migrated"), "")
	deployed(p.T, p.cli("snapshot", db.state))
	says(p.T, db.deploy(p, "unfit", 2), ExitRolledBack, "cannot open its data")
	p.prints("db", "cat /tmp/same-start; "+db.read, "migrated")
	deployed(p.T, p.cli("run", "db", "--", "cat", "/tmp/same-start")) // a fresh instance could start a second server
	if r := cli(p.T, p.node, "check", "--restore"); r.Code != 0 || strings.Contains(p.cli("events").Stdout, "only as files") {
		p.Fatalf("whole data: %s%s\n%s", r.Stdout, r.Stderr, p.cli("events").Stdout)
	}
	deployed(p.T, p.cli("rollback", "--with-state", "--yes"))
	p.prints("db", db.read, "before")

	if db != redisImage {
		staging := p
		staging.system += "-staging"
		p.write(".env", "PASSWORD=of-staging\n")
		deployed(p.T, db.deploy(staging, "db", 1))
		deployed(p.T, p.cli("snapshot", db.state))
		says(p.T, staging.cli("restore", "--from-system", p.system, "--yes"), ExitDone, "with this system's logins")
		staging.prints("db", db.read, "before")
		deployed(p.T, staging.cli("undeploy", "--delete-state", "--yes"))
	}

	p.prints("db", db.damage, "")
	deployed(p.T, p.cli("snapshot", db.state))
	says(p.T, cli(p.T, p.node, "check", "--restore"), ExitFailed, db.finding)
	deployed(p.T, p.cli("undeploy", "--yes"))
}
