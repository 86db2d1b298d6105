package pgserver

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/postgresql"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestCommitRuleIsNeverOlder(t *testing.T) {
	t.Parallel()
	s := Server{Layout: Layout(t.TempDir())}
	testkit.Check(t, s.WriteConfig(nil))
	both := state.CommitRule{Nodes: []string{"a", "b"}, Index: 5}
	for _, c := range []struct {
		rule    state.CommitRule
		changed bool
	}{{state.CommitRule{Blocked: true, Index: 1}, false}, {both, true}, {state.CommitRule{Index: 4}, false}, {both, false}, {state.CommitRule{Epoch: 1, Index: 2}, true}} {
		if changed, err := s.WriteCommitRule(c.rule); err != nil || changed != c.changed {
			t.Errorf("%+v: %v, %v", c, changed, err)
		}
	}
}

func TestPrepareRefuses_Long(t *testing.T) {
	r := newRig(t)
	r.must(r.Prepare(t.Context(), r.in), r.Create(t.Context(), r.in), r.Prepare(t.Context(), r.in))
	for _, c := range [][3]string{{"work_mem", "lots", `its settings: invalid value for parameter "work_mem"`}, {"wrok_mem", "1MB", `unrecognized configuration parameter "wrok_mem"`},
		{"include", "other.conf", "not valid for PostgreSQL"}, {"max_slot_wal_keep_size", "-1", "fill the disk"}, {"postgresqlVersion", "99", "programs of PostgreSQL 99"},
		{"shared_preload_libraries", "absent", `"absent"`}, {"max_connections", "2", "max_connections"}} {
		r.in.Settings = map[string]string{c[0]: c[1]}
		r.refused(r.Prepare(t.Context(), r.in), c[2])
	}
}

func TestServerLife_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	const odd = "it's\\\nfsync = off # ü"
	r.in.Settings = map[string]string{"app.text": odd, "fsync": "off", "wal_level": "logical"}
	r.in.Commits.Blocked, r.in.Spec.Needs = true, map[string]int64{state.AttrMemory: 256 << 20 * 1000}
	r.must(r.start(), r.Start(ctx, r.in), r.Check(ctx, r.in))
	for name, want := range map[string]string{"app.text": odd, "fsync": "on", "wal_level": "logical", "shared_buffers": "64MB", "data_checksums": "on", "server_encoding": "UTF8"} {
		r.want("postgres", "SHOW "+name, want)
	}
	if _, err := r.layout().Ask(ctx, "ALTER SYSTEM SET synchronous_standby_names = ''"); err == nil {
		t.Error("ALTER SYSTEM is allowed")
	}
	r.refused(r.Delete(ctx, r.in), "a PostgreSQL server runs")

	r.want("postgres", "CREATE TABLE public.t AS SELECT 7", "")
	pid, _ := r.layout().postmasterStatus()
	if pid == 0 {
		t.Fatal("no postmaster")
	}
	s, err := Open(ctx, r.in)
	r.must(err, syscall.Kill(pid, syscall.SIGQUIT), r.Stop(ctx, r.in), s.WriteData(pidFile, "")) // as after a power cut
	r.refused(r.Check(ctx, r.in), "does not run")
	r.in.Spec.UID++
	r.must(r.start())
	r.want("postgres", "TABLE public.t", "7")

	began := time.Now()
	r.must(r.Stop(ctx, r.in), r.start())
	t.Log("a restart took", time.Since(began))
	r.must(r.Stop(ctx, r.in), r.Delete(ctx, r.in))
	r.in.Known = true
	r.refused(r.start(), "is lost")
}

func TestFullDiskLeavesNoData_Long(t *testing.T) {
	r := newRig(t)
	r.in.StateDir = filepath.Join(statetest.SmallDisk(t, "8m"), "state")
	r.refused(r.start(), "is full: make room")
	if left, _ := filepath.Glob(r.in.StateDir + "/[ln]*"); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// database starts a carried database with one table.
func (r *rig) database(m *postgresql.Module) activate.Instance {
	r.t.Helper()
	in := activate.Instance{ID: "n1/db/1", Cluster: "c", System: "s", Service: "db", Package: testkit.OpenDir(r.t), ConfinedSQL: true, ManagedServer: true,
		Carried: true, CarrierSockets: r.layout().Sockets(), Settings: r.in.Settings, Logins: map[string][]byte{"web": []byte("secret")}}
	r.must(os.WriteFile(filepath.Join(in.Package, "schema.sql"), []byte("CREATE TABLE t AS SELECT 7"), 0o644), m.Start(r.t.Context(), in))
	return in
}

// TestCarriedDatabase_Long works on a server that acknowledges no commit. Each new module stands for another node.
func TestCarriedDatabase_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	node := func() *postgresql.Module { return postgresql.New(t.TempDir()) }
	r.in.Commits.Blocked = true
	r.must(r.start())
	m := node()
	in := r.database(m)
	moving := in
	moving.KeepsOpen = true
	const transactions = "SELECT pg_snapshot_xmax(pg_current_snapshot())"
	before, err := r.layout().Ask(ctx, transactions)
	r.must(err, m.Stop(ctx, moving), node().Start(ctx, in))
	r.want("db", transactions, before[0][0])

	r.must(node().Stop(ctx, in))
	p, err := node().Dump(ctx, in, t.TempDir(), true)
	r.must(err, m.TestLoad(ctx, in, p, testkit.OpenDir(t)), m.Start(ctx, in))
	r.want("db", "DROP TABLE public.t", "")
	r.want("postgres", `CREATE DATABASE "db.loading"`, "") // of a load that a failover cut off
	r.must(node().Load(ctx, in, p), m.Start(ctx, in))
	r.want("db", "TABLE public.t", "7")
	r.must(r.Stop(ctx, r.in), m.Stop(ctx, in))
}

// TestUpgrade_Long converts to the version of make servers, or else to the same one.
//
//soak:versions
func TestUpgrade_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.in.Settings["max_prepared_transactions"] = "1"
	r.must(r.start())
	m := postgresql.New(t.TempDir())
	in := r.database(m)
	r.want("postgres", `CREATE DATABASE "user=it's"`, "")
	r.want("postgres", "BEGIN; CREATE TABLE public.own AS SELECT 8; PREPARE TRANSACTION 'open'", "")
	r.must(m.Stop(ctx, in), r.Stop(ctx, r.in))
	old, err := Open(ctx, r.in)
	r.must(err)
	lineage, err := old.Lineage()
	r.must(err)
	s := old
	s.Programs, err = FindPrograms(ctx, testkit.Programs(), 0)
	r.must(err)

	r.refused(s.upgradeByDump(ctx, old.Major), `prepared transaction "open"`)
	r.must(old.RunPrivately(ctx, nil, func(ctx context.Context) error {
		_, err := old.Ask(ctx, "COMMIT PREPARED 'open'")
		return err
	}))
	steps := ""
	r.must(s.upgradeByDump(engine.WithSteps(ctx, func(step string) { steps += step }), old.Major))
	if now, err := s.Lineage(); err != nil || now == lineage || !strings.Contains(steps, "4 of 4") {
		t.Errorf("lineage %q after %q: %v", now, steps, err)
	}
	r.in.Settings["postgresqlPrograms"], r.in.Settings["postgresqlVersion"], in.Known = s.Bin, fmt.Sprint(s.Major), true
	r.must(r.start())
	r.want("postgres", "TABLE public.own", "8")
	r.want("user=it's", "SELECT datallowconn FROM pg_database WHERE datname = 'db.stopped'", "false")
	r.want("postgres", "SELECT rolpassword LIKE 'SCRAM%' FROM pg_authid WHERE rolname = 'db~web'", "true")
	r.must(postgresql.New(t.TempDir()).Start(ctx, in))
	r.want("db", "TABLE public.t", "7")
	r.must(r.Stop(ctx, r.in), s.WriteData(versionFile, "99\n"))
	r.refused(r.start(), "set version = 99")
}
