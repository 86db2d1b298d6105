//go:build linux

package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// pickyModule keeps a state in /tmp/note, and cannot restore a spoiled one. No verification finds that out for a foreign module.
const pickyModule = `#!/bin/sh -e
cd "$DYSNOMIA_STATEDIR"
case $1 in
activate) [ -e /tmp/note ] || echo new > /tmp/note ;;
snapshot) id=$(cat /tmp/note); mkdir snapshots/picky/db/$id; cp /tmp/note snapshots/picky/db/$id; ln -s "$PWD/snapshots/picky/db/$id" generations/picky/db/1 ;;
restore)  note=$(grep -v spoiled snapshots/picky/db/*/note); echo $note > /tmp/note ;;
esac
`

const pickyModel = `
service "db" {
  type     = "dysnomia"
  package  = "./db"
  settings = { module = "picky" }
  state {
    copies    = 3
    take_over = "1s"
  }
}
distribution { pin = { db = ["n2", "n3"] } }
`

func TestTakeOverFallsBack_Long(t *testing.T) {
	c := real(t, 3, WithAgentArgs("--allow-root"))
	from := c.Node(0)
	deployed(t, from.DeployDir(writeModel(t, map[string]string{"services.hcl": pickyModel, "db/libexec/dysnomia/picky": pickyModule}, nil)))
	victim := awaitElsewhere(t, from, "db", from)
	for _, note := range []string{"sound", "spoiled"} {
		deployed(t, victim.Exec(t.Context(), "/bin/sh", "-c", "echo "+note+" > /tmp/note"))
		deployed(t, cli(t, from, "snapshot", "db"))
	}
	Await(t, "copies", smokeTimeout, func() error {
		if list := snapshots(t, from, "db"); slices.ContainsFunc(list, func(s api.Snapshot) bool { return len(s.Holders) < 2 }) {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
	c.AwaitVoters(3)
	victim.PowerOff()
	heir := awaitElsewhere(t, from, "db", victim)
	if got := heir.Exec(t.Context(), "/bin/cat", "/tmp/note").Stdout; got != "sound\n" {
		t.Errorf("it goes on with %q", got)
	}
	for command, continues := range map[string]string{"events": "the service continues", "history": "its state goes on"} { // the history is as it was stored
		if said := cli(t, from, command, "--json").Stdout; !strings.Contains(said, "snapshot 2 cannot be loaded on "+heir.Name+"; "+continues+" from snapshot 1") {
			t.Errorf("%s does not name the copy: %s", command, said)
		}
	}
}

func TestRestoresPushOutNoSnapshot_Long(t *testing.T) {
	c := real(t, 1)
	n := c.Node(0)
	deployed(t, n.Deploy(stateful("n1")))
	w := &writer{}
	for _, args := range [][]string{{"snapshot", "db"}, {"snapshot", "db"}, {"snapshot", "db"}, {"restore", "db@3", "--yes"}} {
		w = startWriterAt(t, c, n, "db", w)
		w.moreWrites(t, 1)
		w.end()
		deployed(t, cli(t, n, args...))
	}
	collect(t, n, "--keep", "2")
	deployed(t, cli(t, n, "restore", "db@2", "--yes"))
}

// redisOfVersion is the machine's Redis, which claims another version.
const redisOfVersion = `#!/bin/sh
[ "$1" != --version ] || exec echo "Redis server v=%s"
exec /usr/bin/redis-server "$@"
`

func TestOlderServerIsRefused_Long(t *testing.T) {
	needs(t, "/usr/bin/redis-server")
	c := real(t, 2, WithAgentArgs("--allow-root"))
	from := c.Node(0)
	install := func(n *Node, version string) {
		deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", `mkdir -p -m 755 /tmp/tools; cd /tmp/tools; printf %s "$0" > new; chmod 755 new; mv new redis-server`, fmt.Sprintf(redisOfVersion, version)))
	}
	announced := func(version string) {
		Await(t, "the fact", smokeTimeout, func() error {
			if said := cli(t, from, "infrastructure").Stdout; !strings.Contains(said, "redis at /tmp/tools: redis "+version) {
				return fmt.Errorf("no %s in %s", version, said)
			}
			return nil
		})
	}
	model := func(pins string) string {
		return writeModel(t, map[string]string{"services.hcl": `
service "kv" {
  type     = "redis"
  settings = { redisPrograms = "/tmp/tools" }
  port "main" {}
}
distribution { pin = { kv = [` + pins + `] } }`}, nil)
	}
	install(from, "8.0.1")
	install(c.Node(1), "7.0.15")
	deployed(t, from.DeployDir(model(`"n1"`)))
	deployed(t, from.DeployDir(model(`"n1", "n2"`)))
	deployed(t, cli(t, from, "snapshot", "kv"))
	announced("7.0.15")
	for _, r := range []Result{from.DeployDir(model(`"n2"`)), cli(t, from, "drain", "n1", "--yes"), cli(t, from, "restore", "kv", "--node", "n2", "--yes")} {
		if r.Code != 1 || !strings.Contains(r.Stdout+r.Stderr, "cannot be loaded on n2, which has redis 7.0.15") {
			t.Errorf("%+v", r)
		}
	}
	install(c.Node(1), "8.2.0")
	announced("8.2.0")
	deployed(t, from.DeployDir(model(`"n2"`)))
}
