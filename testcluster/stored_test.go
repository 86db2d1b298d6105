//go:build linux

package testcluster

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// storedModel has data of every type that the first release knew. app writes a word to all of them. free can fail over.
const storedModel = `
service "postgres" {
  type = "process"
  port "sql" { listen = "service" }
  run {
    %[1]s
    env = { HOST = self.host, PORT = self.port.sql }
  }
}
service "mariadb" {
  type = "process"
  port "sql" { listen = "service" }
  run {
    %[2]s
    env = { HOST = self.host, PORT = self.port.sql }
  }
}
service "pg" {
  type       = "postgresql-database"
  package    = "./schema"
  depends_on = ["postgres"]
  settings   = { postgresqlRuntimeDir = "/tmp/server", postgresqlPort = dep.postgres.port.sql }
}
service "my" {
  type       = "mysql-database"
  package    = "./schema"
  depends_on = ["mariadb"]
  settings   = { mysqlSocket = "/tmp/mariadb/s" }
}
service "lite" {
  type    = "sqlite-database"
  package = "./schema"
}
service "repo" { type = "git-repository" }
service "svn" { type = "subversion-repository" }
service "files" {
  type     = "fileset"
  package  = "./schema"
  settings = { stateDirs = "uploads" }
}
service "cache" {
  type     = "redis"
  settings = { redisPassword = "word" }
  port "main" {}
}
service "app" {
  type       = "process"
  package    = "./app"
  depends_on = ["pg", "my", "lite", "repo", "svn", "files", "cache"]
  state { copies = 2 }
  %[4]s
  port "http" {}
  run {
    command = ["bin/lineservice"]
    env = {
      HOST = self.host, PORT = self.port.http, VERSION = %[3]s, ADD = ". ./add", LIST = ". ./list"
      PGHOST = dep.pg.socket, PGPORT = dep.pg.port, MY = dep.my.socket, LITE = dep.lite.path, GIT_DIR = dep.repo.path
      SVN = dep.svn.url, FILES = dep.files.path, REDIS = "-h ${dep.cache.host} -p ${dep.cache.port.main}", REDISCLI_AUTH = "word"
    }
  }
}
service "free" {
  type    = "process"
  package = "./app"
  port "http" {}
  resources { disk = "64MiB" }
  run {
    command = ["bin/lineservice"]
    env     = { HOST = self.host, PORT = self.port.http, VERSION = %[3]s }
  }
}
distribution {
  pin = { postgres = ["n1"], mariadb = ["n1"], app = ["n1"], cache = ["n1"], free = ["n2", "n3"] }
}
`

const (
	storedTools = `pg() (` + execPsql + ` -U postgres -d pg -XAtqc "$1")
my() { mariadb --no-defaults -u root -S "$MY" -N -e "$1" my; }
lite() { sqlite3 "$LITE" "$1"; }
svn() { command svn --config-dir "$TMPDIR/svn" --username app "$@"; }
git() { command git -c user.name=app -c user.email=app@example.org "$@"; }
`
	storedAdd = storedTools + `for db in pg my lite; do $db "INSERT INTO line VALUES ('$LINE')"; done
git branch $LINE $(git commit-tree -m $LINE $(git mktree </dev/null))
svn mkdir -m $LINE "$SVN/$LINE"
echo $LINE >>"$FILES/uploads/lines"
redis-cli $REDIS rpush line $LINE
redis-cli $REDIS save
echo $LINE >>"$STATE_DIRECTORY/lines"
`
	storedList = storedTools + `for db in pg my lite; do echo $db $($db "SELECT word FROM line ORDER BY word"); done
echo repo $(git log --all --format=%s | sort)
echo svn $(svn ls "$SVN" | tr -d /)
echo files $(cat "$FILES/uploads/lines")
echo cache $(redis-cli $REDIS lrange line 0 -1)
echo app $(cat "$STATE_DIRECTORY/lines")
`
)

// storedServices are the services with data, in the order of storedList.
var storedServices = []string{"pg", "my", "lite", "repo", "svn", "files", "cache", "app"}

// stored is a cluster that runs storedModel or recordedModel.
type stored struct {
	t    *testing.T
	c    *Cluster
	from release.Release

	services []string // with data, in the order in which app lists them
}

func (s stored) model(version string) string {
	update := `update { steady = "0s" }` // each restore restarts app
	if s.from == release.First {
		update = "" // it has neither the block nor the wait
	}
	return writeModel(s.t, map[string]string{"app/add": storedAdd, "app/list": storedList, "schema/1.sql": "CREATE TABLE line (word varchar(40));",
		"services.hcl": fmt.Sprintf(storedModel, postgresServer, strings.ReplaceAll(mysqlServer, "/tmp/server", "/tmp/mariadb"), version, update)},
		map[string]string{"app/bin/lineservice": LineService(s.t)})
}

func (s stored) url() string {
	s.c.AwaitSettled(smokeTimeout, 1)
	app := where(s.t, s.c, "app")
	return "http://" + net.JoinHostPort(app.Address, strconv.Itoa(app.Ports["http"])) + "/state"
}

func (s stored) write(word string) {
	s.t.Helper()
	r, err := s.c.Node(0).HTTP(smokeTimeout).Post(s.url(), "text/plain", strings.NewReader(word))
	succeeded(s.t, err)
	defer r.Body.Close()
	if said, _ := io.ReadAll(r.Body); r.StatusCode != http.StatusOK {
		s.t.Fatalf("write %q: %s%s", word, said, cli(s.t, s.c.Node(0), "logs", "app").Stdout)
	}
}

// holds awaits that every service has exactly these words.
func (s stored) holds(words string) {
	s.t.Helper()
	want := strings.Join(s.services, " "+words+"\n") + " " + words + "\n"
	Await(s.t, "the words "+words, smokeTimeout, func() error {
		got, err := fetch(s.c.Node(0), s.url())
		if err == nil && got != want {
			err = fmt.Errorf("there are:\n%s", got)
		}
		return err
	})
}

// whenIdle runs a command that must succeed, and repeats it while its service is busy.
func whenIdle(t *testing.T, n *Node, args ...string) {
	t.Helper()
	var r Result
	Await(t, "an idle service", smokeTimeout, func() error {
		if r = cli(t, n, args...); strings.Contains(r.Stderr, "being changed at the moment") {
			return r.Failure()
		}
		return nil
	})
	deployed(t, r)
}

// listings are the JSON answers of commands, by their command line.
type listings map[string]json.RawMessage

// records returns a node's lists of reserved numbers, generations, snapshots and tokens, and the answers to more commands.
func records(t *testing.T, n *Node, more ...string) listings {
	t.Helper()
	all := listings{}
	for _, command := range append(more, "ports", "history", "snapshots", "token list") {
		var answer json.RawMessage
		succeeded(t, n.Query(t.Context(), &answer, strings.Fields(command)...))
		all[command] = answer
	}
	return all
}

// stillRecorded checks that a node lists every row that it listed before.
func stillRecorded(t *testing.T, n *Node, before listings) {
	t.Helper()
	for command, answer := range before {
		var then, now []struct {
			Service, Name, ID, Why string
			Number, Generation     int
		}
		succeeded(t, json.Unmarshal(answer, &then), n.Query(t.Context(), &now, strings.Fields(command)...))
		for _, row := range then {
			if !slices.Contains(now, row) {
				t.Errorf("lost in the upgrade: %s %+v", command, row)
			}
		}
	}
}

// TestDataOfARelease_Long: data, snapshots, archives and history of each release are whole after an upgrade.
// Only the latest release can be upgraded node by node; its cold upgrade needs ISONOMIA_SOAK.
//
//ci:core
//ci:releases
//soak:releases
func TestDataOfARelease_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb", "/usr/sbin/mariadbd", "/usr/bin/mariadb-dump", "/usr/bin/redis-server", "/usr/bin/svn", "/usr/bin/git", "/usr/bin/sqlite3")
	t.Parallel()
	for _, r := range release.Selected() {
		t.Run(string(r)+"/cold", func(t *testing.T) {
			if r == release.Latest {
				soak.Only(t)
			}
			dataOfARelease(t, r, upgradeCold)
		})
		if r != release.Latest {
			continue
		}
		t.Run(string(r)+"/rolling", func(t *testing.T) {
			dataOfARelease(t, r, func(t *testing.T, c *Cluster) {
				before := pids(c.AwaitSettled(smokeTimeout, 1))
				upgradeRolling(t, c, func(*Node) {})
				Await(t, "the same processes", smokeTimeout, func() error {
					if after := pids(c.AwaitSettled(smokeTimeout, 1)); !maps.Equal(after, before) {
						return fmt.Errorf("%v became %v", before, after)
					}
					return nil
				})
			})
		})
	}
}

func dataOfARelease(t *testing.T, r release.Release, upgrade func(*testing.T, *Cluster)) {
	c := released(t, r)
	s, n, archives := stored{t, c, r, storedServices}, c.Node(0), t.TempDir()
	version := "1.0"
	deployed(t, n.DeployDir(s.model(version)))
	if r == release.First {
		version = "1"
	}
	settledAnswers(t, c, 1, version)
	s.write("a")
	for _, service := range storedServices {
		whenIdle(t, n, "snapshot", service)
		whenIdle(t, n, "snapshots", "export", service, "-o", filepath.Join(archives, service+".tar"))
	}
	s.holds("a")
	s.write("b")
	before := records(t, n)

	upgrade(t, c)
	settledAnswers(t, c, 1, version)
	s.holds("a b")
	stillRecorded(t, n, before)
	if r == release.Latest {
		says(t, cli(t, n, "deploy", "--yes", s.model("1.0")), ExitDone, "Unchanged")
	}
	deployed(t, cli(t, n, "check", "--restore"))
	for _, service := range storedServices {
		whenIdle(t, n, "restore", "--yes", service+"@1")
	}
	s.holds("a")
	s.write("c")

	deployed(t, n.DeployDir(s.model("2")))
	settledAnswers(t, c, 2, "2")
	if !isLimited(t, c, "free") {
		t.Error("free has no limits")
	}
	s.holds("a c")
	deployed(t, cli(t, n, "rollback", "--yes", "--to", "1"))
	for _, service := range storedServices {
		whenIdle(t, n, "snapshots", "import", service, filepath.Join(archives, service+".tar"))
		whenIdle(t, n, "restore", "--yes", service)
	}
	s.holds("a")
	s.write("d")

	generation := c.AwaitSettled(smokeTimeout, 3).Generation
	dead := where(t, c, "free").Node
	c.NodeNamed(dead).PowerOff()
	settledAnswers(t, c, generation+1, version)
	if now := where(t, c, "free").Node; now == dead {
		t.Errorf("free is still on %s", now)
	}
	s.holds("a d")
}
