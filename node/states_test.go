package node

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

// usedModel has files and a database, and a program that has both open, sits among the files, and ends if it cannot write.
const usedModel = `
service "papers" {
  type     = "fileset"
  settings = { stateDirs = "in" }
}

service "db" {
  type = "sqlite-database"
}

service "user" {
  type       = "process"
  depends_on = ["papers", "db"]
  run {
    command = ["sh", "-ec", "cd $PAPERS/in; exec 3>>log 4<$DB; while :; do echo x >&3; echo x > $PAPERS/in/now; sleep 0.01; done"]
    env = {
      PAPERS = dep.papers.path
      DB     = dep.db.path
    }
  }
}
`

// TestStatesInUse_Long: a snapshot does not disturb who writes, and a restore of what is in use works. Data that are gone or damaged are said to be, and
// can be had again.
func TestStatesInUse_Long(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy(usedModel, nil)
	pid := func() int {
		s, err := n.Status(t.Context(), "default", true)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range s.Instances {
			if i.Service == "user" {
				return i.PID
			}
		}
		return 0
	}
	before := pid()
	for _, service := range []string{"papers", "db"} {
		statetest.Await(t, "a snapshot of "+service, func() error { // right after the deployment it may be busy
			_, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: service})
			return err
		})
	}
	if now := pid(); now != before {
		t.Errorf("a snapshot replaced pid %d by %d", before, now)
	}
	checked, err := n.Check(t.Context(), api.CheckRequest{Restore: true})
	if err != nil || len(checked) != 1 || len(checked[0].Problems) > 0 || len(checked[0].Restored) != 2 || !strings.Contains(checked[0].Restored[0], "can be restored") {
		t.Errorf("the proof: %+v, %v", checked, err)
	}
	live := filepath.Join(string(n.dir), "state", "default", "db", "live", "database.sqlite")
	restore := func(service string) {
		t.Helper()
		statetest.Await(t, "a restore of "+service, func() error {
			_, err := n.Restore(t.Context(), api.RestoreRequest{Service: service, Generation: 1})
			return err
		})
	}
	restore("papers")
	restore("db")
	if now := pid(); now == before || now == 0 {
		t.Errorf("whoever had the data of before open is pid %d still", now)
	}
	for what, spoil := range map[string]func() error{
		"gone":    func() error { return os.Remove(live) },
		"damaged": func() error { return os.WriteFile(live, []byte(strings.Repeat("no database", 1000)), 0o600) },
	} {
		if err := spoil(); err != nil {
			t.Fatal(err)
		}
		if taken, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: "db"}); err == nil {
			t.Errorf("%s, and there is a snapshot: %+v", what, taken)
		}
		restore("db")
		if b, err := os.ReadFile(live); err != nil || !strings.HasPrefix(string(b), "SQLite format 3") {
			t.Errorf("%s, and restored: %.20q, %v", what, b, err)
		}
	}
	list, err := n.Snapshots(t.Context(), "default", "db")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(list, func(s api.Snapshot) bool { return s.Stray && strings.Contains(s.Why, "as it was found") }) {
		t.Errorf("what was damaged is not kept: %+v", list)
	}
}

func TestRestoreOfOnePath(t *testing.T) {
	t.Parallel()
	n := tour{startNode(t, "n1", nil)}
	n.deploy(usedModel, nil)
	in := filepath.Join(string(n.dir), "state", "default", "papers", "live", "in")
	write := func(name, text string) { testkit.Check(t, os.WriteFile(filepath.Join(in, name), []byte(text), 0o640)) }
	write("letter", "saved")
	write("app.db", fmt.Sprintf("%-512s", "SQLite format 3\x00"))
	write("same.db", fmt.Sprintf("%-512s", "SQLite format 3\x00"))
	write("log", "saved")
	n.ask("POST /v1/recovery-key/confirm", `{"recovery_key": %q}`, n.field("text", n.ask("POST /v1/recovery-key", "")))
	n.ask("POST /v1/backup/remotes", `{"name": "disk", "url": %q}`, "file://"+t.TempDir())
	n.ask("POST /v1/backup/run", `{}`)
	write("app.db", "overwritten")
	open, err := os.Create(filepath.Join(in, "log"))
	testkit.Check(t, err)
	defer open.Close()
	before := n.fsm.State()
	for _, backup := range []string{"", "latest"} {
		write("letter", "newer")
		for _, step := range []struct {
			service, path  string
			replace        bool
			refusal, holds string
		}{
			{"papers", "in/letter", false, "--yes", "newer"},
			{"papers", "in/absent", true, "has no file or directory", "newer"},
			{"papers", "../in/letter", true, "not a path within", "newer"},
			{"papers", "in", true, "SQLite database", "newer"},
			{"papers", "in/same.db", true, "SQLite database", "newer"},
			{"papers", "in/log", true, "what it writes next would be lost", "newer"},
			{"db", "database.sqlite", true, "files of a database", "newer"},
			{"papers", "in/letter", true, "", "saved"},
			{"papers", "in/letter", false, "", "saved"},
		} {
			_, err := n.RestorePath(t.Context(), api.RestorePathRequest{Service: step.service, Path: step.path, Replace: step.replace, FromBackup: backup})
			said := ""
			if err != nil {
				said = err.Error() + cluster.AsError(err).Hint
			}
			if got, _ := os.ReadFile(filepath.Join(in, "letter")); string(got) != step.holds || (err == nil) != (step.refusal == "") || !strings.Contains(said, step.refusal) {
				t.Errorf("%+v from the backup %q: the file has %q: %v", step, backup, got, err)
			}
		}
	}
	after := n.fsm.State()
	if after.Snapshots.Len() != before.Snapshots.Len() || after.Systems.At("default").Generation != before.Systems.At("default").Generation {
		t.Error("it has added a snapshot or a generation")
	}
}

// TestLostDirectories_Long: whose directory is gone is said to be ill before anybody restarts it, never begins anew, and gets its data back.
func TestLostDirectories_Long(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy(`
service "papers" {
  type     = "fileset"
  settings = { stateDirs = "in" }
}

service "reader" {
  type       = "process"
  depends_on = ["papers"]
  run {
    command = ["sleep", "1000"]
    env     = { PAPERS = dep.papers.path }
  }
}

service "notes" {
  type = "process"
  run {
    command = ["sleep", "1000"]
  }
  state {}
}
`, nil)
	files := map[string]string{"papers": "live/in/precious", "notes": "precious"}
	for service, file := range files {
		dir := filepath.Join(string(n.dir), "state", "default", service)
		if err := os.WriteFile(filepath.Join(dir, file), []byte("precious"), 0o644); err != nil {
			t.Fatal(err)
		}
		statetest.Await(t, "a snapshot of "+service, func() error {
			_, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: service})
			return err
		})
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	health := func(want, reason string) {
		t.Helper()
		statetest.Await(t, "all are "+want, func() error {
			s, err := n.Status(t.Context(), "default", true)
			for _, i := range s.Instances {
				if files[i.Service] != "" && (i.Health != want || !strings.Contains(i.Reason, reason)) {
					err = fmt.Errorf("%s is %s: %s", i.Service, i.Health, i.Reason)
				}
			}
			return err
		})
	}
	health("degraded", "which is gone")
	for service, file := range files {
		statetest.Await(t, "a restore of "+service, func() error {
			done, err := n.Restore(t.Context(), api.RestoreRequest{Service: service})
			if done.Safety != 0 {
				t.Errorf("the data of %s were gone, and are said to be snapshot %d", service, done.Safety)
			}
			return err
		})
		if b, err := os.ReadFile(filepath.Join(string(n.dir), "state", "default", service, file)); err != nil || string(b) != "precious" {
			t.Errorf("%s after its restore: %q, %v", service, b, err)
		}
	}
	health("healthy", "")
}

// TestStrangerInAState_Long: somebody's shell in the files of a service does not keep it down.
func TestStrangerInAState_Long(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	n.deploy(usedModel, nil)
	shell := exec.Command("sleep", "1000")
	shell.Dir = filepath.Join(string(n.dir), "state", "default", "papers", "live", "in")
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = shell.Process.Kill(); _ = shell.Wait() })
	n.deploy(strings.Replace(usedModel, `stateDirs = "in"`, `stateDirs = "in out"`, 1), nil)
	statetest.Await(t, "a snapshot", func() error {
		_, err := n.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: "papers"})
		return err
	})
	if _, err := n.Restore(t.Context(), api.RestoreRequest{Service: "papers"}); err == nil || !strings.Contains(err.Error(), "(sleep) still has") {
		t.Errorf("restored below a shell: %v", err)
	}
	statetest.Await(t, "its services run again", func() error {
		s, err := n.Status(t.Context(), "default", true)
		for _, i := range s.Instances {
			if i.Phase != "active" || i.Obsolete {
				err = fmt.Errorf("%s is %s: %s", i.Service, i.Phase, i.Reason)
			}
		}
		return err
	})
}
