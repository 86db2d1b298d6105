//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

const (
	databaseDisk = 2 << 30 // its reserve has room for a few segments of WAL
	scanBytes    = 32 << 20
	// addScans makes scanBytes that do not compress.
	addScans = `CREATE TABLE scan AS SELECT i, string_agg(sha512(int4send(i * 1024 + j)), '') AS image FROM generate_series(1, 512) i, generate_series(1, 1024) j GROUP BY i`
	sumScans = `SELECT md5(string_agg(md5(image), '' ORDER BY i)) FROM scan`
)

// leaveFree grows or shrinks a file until so many percent of a node's disk are free.
func leaveFree(t *testing.T, n *Node, percent int64) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(n.DataDir(), "ballast"), os.O_RDWR|os.O_CREATE, 0o600)
	var fs syscall.Statfs_t
	succeeded(t, err, syscall.Statfs(n.DataDir(), &fs))
	defer f.Close()
	was, err := f.Stat()
	succeeded(t, err)
	size := max(was.Size()+(int64(fs.Bavail)-int64(fs.Blocks)*percent/100)*fs.Bsize, 1)
	succeeded(t, f.Truncate(size), syscall.Fallocate(int(f.Fd()), 0, 0, size))
}

// streamedSnapshot takes a snapshot on a disk that has no room for it.
func streamedSnapshot(t *testing.T, n *Node, service string) api.Snapshot {
	t.Helper()
	leaveFree(t, n, 10)
	deployed(t, cli(t, n, "snapshot", service))
	all, err := n.API().Snapshots(t.Context(), "", service)
	if succeeded(t, err); all[0].Remote == "" || len(all[0].Holders) > 0 {
		t.Fatalf("it was not streamed: %+v", all[0])
	}
	return all[0]
}

func (s *photoSite) losePacks() {
	bucket := s.s3.Open(s.t, remote.Options{})
	packs, err := bucket.List(s.t.Context(), "packs/")
	succeeded(s.t, err)
	for _, pack := range packs {
		succeeded(s.t, bucket.Delete(s.t.Context(), pack.Name))
	}
}

func TestDatabaseStreamsToARemote_Long(t *testing.T) {
	needs(t, postgresPrograms)
	n := real(t, 1, WithDisk(databaseDisk)).Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	scans, err := clientSQL(t, n, addScans+";"+sumScans)
	succeeded(t, err)
	restores := func(items int, what ...string) {
		t.Helper()
		deployed(t, cli(t, n, append([]string{"restore", "--yes"}, what...)...))
		addItem(t, n, items)
		if got, err := clientSQL(t, n, sumScans); got != scans {
			t.Fatalf("the scans have the sum %q, not %q: %v", got, scans, err)
		}
	}
	deployed(t, cli(t, n, "snapshot", "postgres"))
	deployed(t, cli(t, n, "check", "--restore")) // or it would free its room in the middle of what follows
	Await(t, "an empty spool", smokeTimeout, func() error {
		return n.Exec(t.Context(), "/bin/sh", "-c", `! ls "$0"/state/default/postgres@postgresql/spool/*`, nodeDir+"/data").Failure()
	})
	leaveFree(t, n, 10)
	says(t, cli(t, n, "snapshot", "db"), 1, "a backup remote on another disk")

	site := &photoSite{t: t, n: n}
	site.addBucket(n)
	first := streamedSnapshot(t, n, "postgres") // the chain leaves the disk, and goes on
	streamedSnapshot(t, n, "db")
	deployed(t, cli(t, n, "backup", "run"))

	// The remote loses the only copies, so both are streamed anew.
	Await(t, "an empty store", 2*smokeTimeout, func() error {
		leaveFree(t, n, 11)
		var disks []api.NodeDisk
		err := n.Query(t.Context(), &disks, "df")
		if err == nil && disks[0].Store > scanBytes/2 {
			err = fmt.Errorf("it has %d bytes", disks[0].Store)
		}
		return err
	})
	site.losePacks()
	says(t, cli(t, n, "backup", "check"), 1)
	if next := streamedSnapshot(t, n, "postgres"); !next.CoversFrom.After(first.CoversUntil) {
		t.Fatalf("a chain without its base backup goes on: %+v", next)
	}
	dump := streamedSnapshot(t, n, "db")

	// WAL waits while the remote is away.
	leaveFree(t, n, 100)
	site.bucket.Set(remotetest.WrongLogin())
	addItem(t, n, 1000)
	at := timeBefore(t, n, "TRUNCATE item, scan")
	says(t, cli(t, n, "snapshot", "postgres"), 1, "remote far")
	site.bucket.Set(nil)
	deployed(t, cli(t, n, "snapshot", "postgres"))
	if events := cli(t, n, "events", "--tail", "1000").Stdout; strings.Count(events, "cannot be continued") != 1 {
		t.Errorf("only the loss may leave a gap:\n%s", events)
	}
	restores(1001, "postgres", "--at", at)
	restores(1000, fmt.Sprint("db@", dump.Generation))
}

const otherDatabases = `
service "mariadb" {
  type = "process"
  port "sql" {}
  run {` + mysqlServer + `
    env = { HOST = self.host, PORT = self.port.sql }
  }
}
service "my" {
  type       = "mysql-database"
  package    = "./my"
  depends_on = ["mariadb"]
  settings   = { mysqlSocket = "/tmp/server/s" }
}
service "lite" {
  type    = "sqlite-database"
  package = "./lite"
}`

//soak:store
func TestOtherDatabasesOnATightDisk(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/sbin/mariadbd")
	n := real(t, 1, WithDisk(databaseDisk)).Node(0)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": otherDatabases,
		"my/1.sql":   fmt.Sprintf("CREATE TABLE scan AS SELECT seq, RANDOM_BYTES(1024) AS image FROM seq_1_to_%d;", scanBytes>>10),
		"lite/1.sql": fmt.Sprintf("CREATE TABLE scan AS SELECT randomblob(%d) AS image;", scanBytes)}, nil)))
	ask := func(sql string) Result {
		return n.Exec(t.Context(), "/usr/bin/mariadb", "--no-defaults", "-S", "/tmp/server/s", "-N", "my", "-e", sql)
	}
	sum := ask("CHECKSUM TABLE scan")
	says(t, sum, 0, "my.scan")
	leaveFree(t, n, 10)
	says(t, cli(t, n, "snapshot", "lite"), 1, "does not fit", "isonomia df")
	says(t, cli(t, n, "snapshot", "my"), 1, "a backup remote on another disk")

	(&photoSite{t: t, n: n}).addBucket(n)
	dump := streamedSnapshot(t, n, "my")
	leaveFree(t, n, 100)
	deployed(t, ask("TRUNCATE scan"))
	deployed(t, cli(t, n, "restore", "--yes", fmt.Sprint("my@", dump.Generation)))
	says(t, ask("CHECKSUM TABLE scan"), 0, sum.Stdout)
}
