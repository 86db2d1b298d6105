//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// makePostgresImages writes postgres.tar and psql.tar.
func makePostgresImages(t testing.TB, dir string) {
	t.Helper()
	script, err := filepath.Abs("testdata/outside/postgres/image.sh")
	succeeded(t, err)
	runHere(t, "env", "-C", dir, script)
}

// shopWithDatabase is a Compose project whose service app can ask its service db.
type shopWithDatabase struct{ volumeProject }

const withReplica = "x-isonomia: {database: {replicas: 1}, backups: {take_over: 2s}}"

func newShopWithDatabase(t *testing.T, n *Node) shopWithDatabase {
	p := volumeProject{t, n, writeModel(t, map[string]string{".env": "PASSWORD=hush-hush\n",
		"init/schema.sql": "CREATE EXTENSION own; CREATE TABLE t (v text); CREATE INDEX ON t (soundex(v)); ALTER SYSTEM SET work_mem = '7MB';"}, nil), "shop"}
	makePostgresImages(t, p.dir)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(tail([]byte(n.CLI(context.Background(), "logs", "--system", p.system, "db").Stdout), reportLines))
		}
	})
	return shopWithDatabase{p}
}

// with deploys it with one more line in db, and more services.
func (p shopWithDatabase) with(line, services string, args ...string) Result {
	return p.up(fmt.Sprintf(`  app: &app {image: ./psql.tar, command: sleep 1d, stop_signal: SIGKILL, depends_on: [db], environment: {PGPASSWORD: $PASSWORD},
    healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}
  db:
    image: ./postgres.tar
    command: -c max_connections=33
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/pw, PGPASSWORD: $PASSWORD, PGDATA: /var/lib/postgresql/data/pg}
    secrets: [pw]
    networks: [default, back]
    ports: ["127.0.0.1:6543:5432"]
    volumes: ["data:/var/lib/postgresql/data", "./init:/docker-entrypoint-initdb.d"]
    healthcheck: {test: pg_isready -h localhost, interval: 1s, retries: 60}
    deploy: {update_config: {monitor: 1ms}}
    %s
  %s
volumes: {data: }
networks: {back: }
secrets: {pw: {environment: PASSWORD}}
`, line, services), args...)
}

// adds inserts a row as the application, and compares all rows and two settings.
func (p shopWithDatabase) adds(row, all string) {
	p.Helper()
	p.prints("app", fmt.Sprintf(`psql -h db -U shop -Atq -c "INSERT INTO t VALUES ('%s')" -c "TABLE t" -c "SHOW work_mem" -c "SHOW max_connections"`, row), all+" 7MB 33")
}

// awaitPair returns the node of the primary, once all is active and a replica is in sync.
func (p shopWithDatabase) awaitPair(other string) (primary string) {
	p.Helper()
	Await(p.T, "a replica in sync", failoverTimeout, func() error {
		s, err := p.node.API().Status(p.Context(), p.system, false)
		active := map[string]string{}
		for _, in := range s.Instances {
			if in.Phase == phaseActive && in.Node != other {
				active[in.Service] = in.Node
			}
		}
		if primary = active["db"]; primary == "" || active["app"] == "" || len(s.Replicas) != 1 || s.Replicas[0].Status != "sync" {
			return errors.Join(err, fmt.Errorf("%s; replicas: %+v", phases(s), s.Replicas))
		}
		return nil
	})
	return primary
}

// convertsThroughACrash deploys with another line, and kills the agent while it copies the data.
func (p shopWithDatabase) convertsThroughACrash(line string) {
	p.Helper()
	deployed(p.T, p.with(line, "", "--no-wait"))
	ended := func() error {
		s, err := p.node.API().Status(p.Context(), p.system, false)
		if err == nil && !s.Settled {
			return errors.New(phases(s))
		}
		return err
	}
	Await(p.T, "the copy", failoverTimeout, func() error {
		if copied, _ := filepath.Glob(filepath.Join(p.node.DataDir(), "stage", p.system, "*", "converted")); len(copied) > 0 {
			p.Log("the agent dies during the copy")
			return nil
		}
		return ended() // a fast machine copies between two looks
	})
	p.node.KillAgent()
	p.node.Start()
	Await(p.T, "the deployment", failoverTimeout, ended)
}

func TestImageGainsAndLosesReplicas_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", postgresPrograms)
	c := real(t, 3)
	p := newShopWithDatabase(t, c.Node(0))
	deployed(t, p.with("", ""))
	p.adds("a", "a")

	// The rollback must bring along what was committed with replicas.
	const writesAndFails = `job: {<<: *app, deploy: {mode: replicated-job}, command: [psql, -h, db, -U, shop, -c, "INSERT INTO t SELECT 'b' EXCEPT TABLE t", -c, wrong]}`
	says(t, p.with(withReplica, writesAndFails), ExitRolledBack, "wrong")
	p.adds("c", "a b c")

	says(t, p.with(withReplica, ""), ExitDone, "the service gets replicas", "its data goes to db")
	says(t, p.cli("snapshots", "db"), ExitDone, "before it got replicas")
	first := c.NodeNamed(p.awaitPair(""))
	p.adds("d", "a b c d")
	p.prints("db", `psql -U shop -Atc "SELECT count(*) FROM t"; PGPASSWORD= psql -wh 127.0.0.1 -U shop -c "" 2>&1 | grep -o "no password"`, "4 no password")

	first.PowerOff()
	p.node = c.Up()[0]
	p.awaitPair(first.Name)
	p.adds("e", "a b c d e")
	first.PowerOn()
	c.AwaitMembers(3)

	deployed(t, p.cli("snapshot", "db"))
	p.adds("f", "a b c d e f")
	then := time.Now()
	p.adds("mistake", "a b c d e f mistake")
	deployed(t, p.cli("restore", "db", "--yes", "--at", then.Format(time.RFC3339Nano)))
	p.awaitPair("")
	p.adds("g", "a b c d e f g")

	says(t, p.with("", ""), ExitDone, "it gets the data of db")
	p.adds("h", "a b c d e f g h")
	p.prints("db", `id -u; psql -U shop -Atq -c "ALTER SYSTEM RESET ALL" -c "SELECT count(*) FROM pg_replication_slots"`, "0 0")

	// The volume has inherited the server's history.
	deployed(t, p.cli("restore", "db", "--yes", "--at", then.Format(time.RFC3339Nano)))
	p.adds("i", "a b c d e f i")
}

func TestImageBeginsWithReplicas_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", postgresPrograms)
	p := newShopWithDatabase(t, real(t, 1).Node(0))
	const line = `x-isonomia: {database: {replicas: 0}, backups: {verify: [sh, -c, "psql -U shop -Atc 'TABLE t' | grep b"]}}`
	deployed(t, p.with(line, ""))
	p.adds("a", "a")
	addSiteRemote(t, p.node)
	deployed(t, cli(t, p.node, "backup", "run"))
	says(t, p.cli("drill", "db"), ExitFailed, "verify")
	p.adds("b", "a b")
	deployed(t, cli(t, p.node, "backup", "run"))
	deployed(t, p.cli("drill", "db"))

	deployed(t, p.with(line, "new: *app"))
	p.adds("migrated", "a b migrated")
	deployed(t, p.cli("rollback", "--with-state", "--yes"))
	p.adds("c", "a b c")

	p.convertsThroughACrash("")
	says(t, p.cli("rollback", "--with-state", "--yes"), ExitFailed, "cannot be moved back and restored from a snapshot in one step")
	deployed(t, cli(t, p.node, "gc", "--yes"))
	p.prints("db", "echo kept > /var/lib/postgresql/data/dump.sql", "")
	says(t, p.with(line, ""), ExitRolledBack, `"dump.sql" outside the data directory`)
	p.prints("db", "rm /var/lib/postgresql/data/dump.sql", "")
	deployed(t, p.cli("snapshot", "volume-data"))

	// Its volume comes in straight as the data of replicas.
	deployed(t, p.cli("undeploy", "--yes"))
	source := filepath.Join(t.TempDir(), "volume")
	runHere(t, "sh", "-ec", `cp -r "$(dirname "$(find "$0"/state/shop/volume-data -name pg)")" "$1"`, p.node.DataDir(), source)
	p.system = "moved"
	says(t, p.with(line, "", "--import", "volume-data="+source), ExitDone, "imported data")
	p.adds("d", "a b c d")

	// So does a snapshot of that volume.
	says(t, p.cli("restore", "--from-system", "shop", "--yes"), ExitDone, "with this system's logins")
	p.adds("e", "a b c e")
}

// After the upgrade the release's replica is promoted, its chain is replayed, and its data become a volume.
//
//ci:core
//ci:releases
//soak:releases
func TestImageWithReplicasOfARelease_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", postgresPrograms)
	t.Parallel()
	release.EachSince(t, release.Fourth, imageWithReplicasOfARelease)
}

func imageWithReplicasOfARelease(t *testing.T, r release.Release) {
	c := released(t, r)
	p := newShopWithDatabase(t, c.Node(0))
	deployed(t, p.with(withReplica, ""))
	p.awaitPair("")
	deployed(t, p.cli("snapshot", "db"))
	p.adds("a", "a")
	then := time.Now()
	p.adds("b", "a b")
	whenIdle(t, p.node, "snapshot", "--system", p.system, "db") // so that it is the release that archives that moment

	upgradeFrom(t, c, r, func(*Node) {})
	c.AwaitVoters(3)
	primary := c.NodeNamed(p.awaitPair(""))
	primary.PowerOff()
	p.node = c.Up()[0]
	p.awaitPair(primary.Name)
	p.adds("c", "a b c")
	primary.PowerOn()
	c.AwaitMembers(3)

	whenIdle(t, p.node, "restore", "--system", p.system, "db", "--yes", "--at", then.Format(time.RFC3339Nano))
	p.awaitPair("")
	says(t, p.with("", ""), ExitDone, "it gets the data of db")
	p.adds("d", "a d")
}
