package testcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// drillRemote adds a remote in the directory that all nodes share, and fills it. It returns the file with the new recovery key.
func drillRemote(t *testing.T, n *Node) (key string) {
	t.Helper()
	key = t.TempDir() + "/key"
	deployed(t, cli(t, n, "recovery-key", key))
	deployed(t, cli(t, n, "backup", "remote", "add", "far", "file://"+binDir+"/far"))
	deployed(t, cli(t, n, "backup", "run"))
	return key
}

func drilled(t *testing.T, n *Node, want api.DrillVerdict, reason string, args ...string) (d api.Drill) {
	t.Helper()
	r := cli(t, n, append([]string{"drill", "--json"}, args...)...)
	if err := json.Unmarshal([]byte(r.Stdout), &d); err != nil || d.Verdict != want || !strings.Contains(d.Reason, reason) || (r.Code == 0) != (want == api.DrillPassed) {
		t.Errorf("drill %v: want %s %q, got exit code %d:\n%s%s", args, want, reason, r.Code, r.Stderr, r.Stdout)
	}
	return d
}

// The verify command of app writes to all that app depends on.
const meddlingModel = `
service "books" {
  type = "sqlite-database"
  state { verify = ["sqlite3", "database.sqlite", "SELECT * FROM sale"] }
}
service "cache" {
  type = "redis"
  port "main" {}
  state { verify = ["sh", "-c", "[ $(redis-cli get owner) = production ]"] }
}
service "app" {
  type       = "process"
  package    = "./app"
  depends_on = ["books", "cache"]
  run {
    command = ["sleep", "1000000"]
    env     = { BOOKS = dep.books.path, CACHE = dep.cache.url, OWN = self.state }
  }
  health { command = ["true"] }
  state {
    freeze = true
    verify = %s
  }
}
distribution {
  pin = { app = ["n1"], books = ["n1"], cache = ["n2"] }
}`

func TestADrillLeavesProductionAlone_Long(t *testing.T) {
	needs(t, "/usr/bin/redis-server", "/usr/bin/sqlite3")
	c := real(t, 2)
	n := c.Node(0)
	deploy := func(verify string) {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(meddlingModel, verify),
			"app/write": "#!/bin/sh -e\n" + `echo $1 > $OWN/owner; redis-cli -u $CACHE set owner $1; sqlite3 $BOOKS "DROP TABLE IF EXISTS sale; CREATE TABLE sale AS SELECT '$1'"`,
			"app/is":    "#!/bin/sh -ex\n" + `[ "$(cat $OWN/owner) $(redis-cli -u $CACHE get owner) $(sqlite3 $BOOKS 'SELECT * FROM sale')" = "$1 $1 $1" ] && [ $(id -u) != 0 ]`}, nil)))
	}
	deploy(`["sh", "-ec", "./is production; ./write drill; ./is drill"]`)
	deployed(t, cli(t, n, "exec", "app", "--", "./write", "production"))
	says(t, cli(t, n, "drill", "app"), ExitFailed, "backup remote add")
	drillRemote(t, n)
	if d := drilled(t, c.Node(1), api.DrillPassed, "", "app"); d.Node != "n2" || d.RestoreSeconds == 0 || len(d.Stores) != 3 {
		t.Errorf("%+v", d)
	}
	drilled(t, n, api.DrillPassed, "", "app", "--node", "n1")
	deployed(t, cli(t, n, "exec", "app", "--", "./is", "production"))
	drilled(t, n, api.DrillPassed, "", "cache")

	deploy(`["sh", "-c", "echo no login to $CACHE; exit 3"]`)
	drilled(t, n, api.DrillFailed, "exit status 3: no login to redis://default:(secret ", "app")
	says(t, cli(t, n, "status", "--json"), 0, "drill_failed")

	drilled(t, n, api.DrillFailed, "app: verify", "books")

	deploy(`["true"]`)
	good := drilled(t, n, api.DrillPassed, "", "books")
	deployed(t, cli(t, n, "exec", "books", "--", "sqlite3", "database.sqlite", "DELETE FROM sale"))
	deployed(t, cli(t, n, "backup", "run"))
	drilled(t, n, api.DrillShrunk, "table sale went from 1 to 0 rows", "books")
	says(t, cli(t, n, "status", "--json"), 0, "data_shrunk", "table sale", "--from-backup "+good.Backup)
	says(t, cli(t, n, "drill", "books", "--accept-shrink"), 0, "Accepted")
	drilled(t, n, api.DrillPassed, "", "books")
}

func TestDrillsSurviveKillsAndDamage_Long(t *testing.T) {
	c := real(t, 1, WithDisk(128<<20))
	n := c.Node(0)
	deploy := func(block string) {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": "service \"notes\" {\ntype = \"fileset\"\nstate {\n" + block + "\n}\n}"}, nil)))
	}
	await := func(what, script string) {
		t.Helper()
		Await(t, what, smokeTimeout, func() error { return n.Exec(t.Context(), "/bin/sh", "-c", script, dataDir).Failure() })
	}
	deploy(`verify = ["sh", "-c", "if [ -e /tmp/hang ]; then setsid sleep 987654; fi"]`)
	await("files", `touch /tmp/hang; head -c 500000 /dev/urandom > $0/state/default/notes/live/data`)
	drillRemote(t, n)
	ended := make(chan Result, 1)
	go func() { ended <- cli(t, n, "drill", "notes") }()
	await("the verify command, at a low priority", `[ $(ps -o ni= -p $(pgrep -fx 'sleep 987654')) -ge 10 ] && cp $0/stage/.scratch/data/keeper.cgroup /tmp/hang`)
	n.KillAgent()
	<-ended
	await("its end", `! pgrep -af '^sleep 987654|^isonomia-work' && mv /tmp/hang /tmp/groups`)
	n.Start()
	awaitOutput(t, n, "drill of notes from remote far passed", "events")
	await("nothing to be left", `for dir in $0/stage/.scratch $(cat /tmp/groups); do ! ls -d $dir || exit 1; done`)

	err := filepath.WalkDir(filepath.Join(c.bin, "far"), func(path string, _ fs.DirEntry, err error) error {
		if pack, _ := os.ReadFile(path); len(pack) > 400000 {
			pack[len(pack)/2] ^= 1
			return errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, pack, 0o600))
		}
		return err
	})
	succeeded(t, err)
	drilled(t, n, api.DrillFailed, "damaged", "notes")
	says(t, cli(t, n, "status", "--json"), 0, "drill_failed")
	deploy(`drill = "1s"`)
	Await(t, "a scheduled drill of the repaired remote", smokeTimeout, func() error {
		if r := cli(t, n, "status", "--json"); r.Code != 0 || strings.Contains(r.Stdout, "drill_") {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})

	await("too much data for a drill, even once the store has given way", `head -c 44M /dev/urandom > $0/state/default/notes/live/data`)
	deployed(t, cli(t, n, "backup", "run"))
	awaitOutput(t, n, "not enough disk space for a second copy", "events")
}

// No service names another in depends_on, and none has a health check. worker exits until web serves, and tunnel needs the internet.
const drilledProject = `  web:
    <<: &program {image: ./image.tar, stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}}}
    command: ["busybox mkdir -p /www/cgi-bin; cat /page > /www/cgi-bin/index.cgi; busybox chmod -R +x /www; exec httpd -f -h /www"]
    ports: ["8080:80"]
    volumes: ["uploads:/data", "./page:/page:ro"]
    x-isonomia: {placement: {nodes: n1}}
  rows:
    <<: *program
    command: ["exec httpd -f -p 3306 -h /data"]
    volumes: ["rows:/data"]
    x-isonomia: {placement: {nodes: n2}}
  worker:
    <<: *program
    command: ["[ -z $$ISONOMIA_DRILL ] || busybox nc web 80 < /dev/null; exec sleep 1d"]
    tmpfs: /data
  %s
volumes:
  rows: {x-isonomia: {backups: {freeze: true}}}
  uploads: {x-isonomia: {backups: {freeze: true, verify: [sh, -c, "busybox wget -O- http://rows:3306/row | grep photo"]}}}
`

const drilledPage = `#!/bin/sh
[ -f /data/$(busybox wget -qO- http://rows:3306/row) ] || busybox printf 'Status: 500 No file\r\n'
busybox printf 'Content-Type: text/plain\r\n\r\n'
`

func TestDrillOfAnApplication_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	n := real(t, 2).Node(0)
	p := newComposeProject(t, n, "default")
	p.write("page", drilledPage)
	deployed(t, p.up(fmt.Sprintf(drilledProject, "")))
	p.prints("web", "touch /data/photo", "")
	p.prints("rows", "echo photo-lost > /data/row", "")
	drillRemote(t, n)
	p.prints("rows", "echo photo > /data/row", "") // production is well
	if d := drilled(t, n, api.DrillFailed, "web answers GET / with 500", "volume-rows", "--node", "n1"); len(d.Stores) != 2 {
		t.Errorf("%+v", d)
	}

	deployed(t, p.up(fmt.Sprintf(drilledProject, `tunnel: {<<: *program, tmpfs: /data, command: ["[ -z $$ISONOMIA_DRILL ] || busybox nslookup edge.invalid; exec sleep 1d"]}
  cache: {<<: *program, command: ["exec sleep 1d"], x-isonomia: {backups: {offsite: false, freeze: true}}}`)))
	says(t, cli(t, n, "drill", "volume-uploads", "--fresh"), 0, "of volume rows: passed", "left out cache: the backup has no data", "left out tunnel: the service may need edge.invalid")
	awaitOutput(t, n, "it left out cache, tunnel (", "events")
	entries, err := n.API().Timeline(t.Context(), "default", "volume-rows")
	if err != nil || !strings.Contains(fmt.Sprint(entries), "it left out cache, tunnel (") {
		t.Errorf("%v, %v", entries, err)
	}
	var statuses []api.BackupStatus
	succeeded(t, json.Unmarshal([]byte(cli(t, n, "backup", "status", "--json").Stdout), &statuses))
	var proven []string
	for _, status := range statuses {
		if status.LastProven != nil {
			proven = append(proven, status.Service)
		}
	}
	if fmt.Sprint(proven) != "[volume-rows volume-uploads]" {
		t.Errorf("proven: %v", proven)
	}
}

// The servers are not the databases' own services, so scratch servers stand in for them.
const drilledDatabases = `
service "pg" {
  type     = "postgresql-database"
  package  = "./sql"
  settings = { postgresqlRuntimeDir = "/tmp/server" }
  state { verify = ["bin/check", "psql", "-Atc"] }
  activates_after = ["postgres"]
}
service "my" {
  type     = "mysql-database"
  package  = "./sql"
  settings = { mysqlSocket = "/tmp/mariadb/s" }
  state { verify = ["bin/check", "mariadb", "-Ne"] }
  activates_after = ["mariadb"]
}
service "app" {
  type       = "process"
  depends_on = ["pg", "my"]
  run {
    command = ["sleep", "1000000"]
    env     = { PG = dep.pg.url, SOCKET = dep.my.socket, HOST = dep.my.host, LOGIN = dep.my.user, MYSQL_PWD = dep.my.password }
  }
  state {
    freeze = true
    verify = ["sh", "-ec", "psql $PG -c 'DELETE FROM sale'; for way in -S$SOCKET -h$HOST; do mariadb --no-defaults $way -u $LOGIN my -e 'DELETE FROM sale'; done"]
  }
}`

func TestDrillsOfDatabases_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb", "/usr/sbin/mariadbd")
	n := real(t, 1).Node(0)
	const server = "\nservice %q {\ntype = \"process\"\nport \"sql\" {\nassign = %d\nlisten = \"service\"\n}\nrun {%s\nenv = { HOST = self.host, PORT = self.port.sql }\n}\n}"
	deployed(t, n.DeployDir(writeModel(t, map[string]string{
		"services.hcl": drilledDatabases + fmt.Sprintf(server, "postgres", 5432, postgresServer) +
			fmt.Sprintf(server, "mariadb", 3306, strings.ReplaceAll(mysqlServer, "/tmp/server", "/tmp/mariadb")),
		"sql/migrations/0001_sale.sql": "CREATE TABLE sale (i int);\nINSERT INTO sale VALUES (7);\n",
		"sql/bin/check":                "#!/bin/sh\n" + `[ "$("$@" 'SELECT i FROM sale')" = 7 ]`}, nil)))
	drillRemote(t, n)
	drilled(t, n, api.DrillPassed, "", "app")
	deployed(t, cli(t, n, "backup", "run"))
	for service, table := range map[string]string{"pg": "rows.public.sale", "my": "rows.sale"} {
		if d := drilled(t, n, api.DrillPassed, "", service); d.Amounts[table] != 1 {
			t.Errorf("%+v", d)
		}
	}
}

func TestDrillOfAnImageOnAWorker_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 3)
	n := c.Node(0)
	n.Start()
	for _, worker := range c.Nodes()[1:] {
		token, err := n.CreateToken("--role", "worker")
		succeeded(t, err)
		worker.Start(WithJoin("--join", n.Bind()), WithEnv("ISONOMIA_TOKEN="+token))
	}
	c.AwaitMembers(3)
	dir := writeModel(t, map[string]string{
		"config.json":   `{"config": {"Cmd": ["/bin/sh", "-c", "echo start$ISONOMIA_DRILL >> /data/starts; exec /bin/sleep 1000000"], "Volumes": {"/data": {}}}}`,
		"manifest.json": `[{"Config": "config.json", "Layers": ["layer.tar"]}]`,
		"services.hcl": `
service "box" {
  type  = "image"
  image = "./box.tar"
  state {
    freeze = true
    verify = ["/bin/sh", "-c", "until { read a && read b; } < /data/starts; do /bin/sleep 0.1; done; [ $a,$b = start,start1 ] && ! [ -e /usr/share ]"]
  }
}
distribution {
  pin = { box = ["n2"] }
}`}, nil)
	const pack = `cd $0; tar -chf layer.tar /bin/sh /bin/sleep $(ldd /bin/sh /bin/sleep | grep -o '/lib[^ ]*' | sort -u); tar -cf box.tar *.json layer.tar; rm *.json layer.tar`
	makeImage(t, pack, dir)
	deployed(t, n.DeployDir(dir))
	drillRemote(t, n)
	if d := drilled(t, n, api.DrillPassed, "", "box", "--random"); d.Node != "n1" {
		t.Errorf("%+v", d)
	}
	drilled(t, n, api.DrillPassed, "", "box", "--node", "n2")
	drilled(t, n, api.DrillUntried, "the node is a worker", "box", "--node", "n3")
}
