package sqlite

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestEveryFileMoves has a dependent, as a user of its own if possible, fill the directory with private files.
func TestEveryFileMoves(t *testing.T) {
	t.Parallel()
	statetest.Need(t, "sqlite3")
	const owner, dependent = 54321, 54322
	in, m := instance(t, ""), New(t.TempDir())
	in.StateDir, in.Spec.UID, in.Spec.GID = filepath.Join(testkit.OpenDir(t), "state"), owner, owner
	live := statedir.Place(in.StateDir).Live()
	client := func(script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", "umask 077; d=database.sqlite; "+script)
		if cmd.Dir = live; os.Geteuid() == 0 {
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: dependent, Gid: dependent, Groups: []uint32{owner}}}
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	dump := func() activate.Payload {
		t.Helper()
		p, err := m.Dump(t.Context(), in, t.TempDir(), false)
		testkit.Check(t, err)
		return p
	}
	testkit.Check(t, m.Start(t.Context(), in))
	client(`mkdir $d-blobs; for f in $d-blobs/1 $d-key $d-wal.bak $d-2024-notes diary-journal; do echo $f >$f; done; ln -s $d-key $d-link
		for f in $d $d-2024 $d-blobs/index; do sqlite3 $f 'PRAGMA journal_mode=WAL; CREATE TABLE t (x); INSERT INTO t VALUES (1)'; done
		head -c 3000 $d-2024 >$d-half`)
	want, p := statetest.Tree(t, live), dump()
	if len(p.Left) != 1 || !strings.Contains(p.Left[0], file+"-half") {
		t.Errorf("it names %q", p.Left)
	}
	const write = `for f in $d $d-blobs/index; do sqlite3 $f 'INSERT INTO t VALUES (2)'; done`
	client(write)
	rows := dump()
	client(`sqlite3 $d 'ALTER TABLE t RENAME x TO y'`)
	if altered := dump(); rows.Schema != p.Schema || altered.Schema == p.Schema {
		t.Errorf("schema %q, with more rows %q, altered %q", p.Schema, rows.Schema, altered.Schema)
	}
	testkit.Check(t, m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Start(t.Context(), in))
	got := statetest.Tree(t, live)
	got[file] = want[file] // its header is new
	if err := activate.CompareFacts(want, got); err != nil {
		t.Error(err)
	}
	client(write)
}

// TestDatabasesOfOneMoment dumps while an application counts in two databases, in one transaction.
func TestDatabasesOfOneMoment(t *testing.T) {
	t.Parallel()
	for _, modes := range [][2]string{{"DELETE", "DELETE"}, {"WAL", "DELETE"}, {"WAL", "WAL"}} {
		in, m := instance(t, ""), New(t.TempDir())
		testkit.Check(t, m.Start(t.Context(), in))
		other := filepath.Join(statedir.Place(in.StateDir).Live(), "other")
		attach := "ATTACH " + quoted(other) + " AS o"
		if _, err := query(t.Context(), in, attach, "PRAGMA main.journal_mode="+modes[0], "PRAGMA o.journal_mode="+modes[1], "CREATE TABLE a (x)", "CREATE TABLE o.b (x)"); err != nil {
			t.Fatal(err)
		}
		stop := keepWriting(t, in, attach, "BEGIN IMMEDIATE", "INSERT INTO a VALUES (1)", "INSERT INTO b VALUES (1)", "COMMIT")
		seen := map[string]bool{}
		statetest.Await(t, "three different dumps", func() error {
			p, err := m.Dump(t.Context(), in, t.TempDir(), false)
			facts, err2 := examine(t.Context(), filepath.Join(p.Dir, "other"), immutable)
			if err := errors.Join(err, err2); err != nil || facts["rows.b"] != p.Facts["rows.a"] {
				t.Fatalf("%s: %s and %s rows: %v", modes, p.Facts["rows.a"], facts["rows.b"], err)
			}
			if seen[facts["rows.b"]] = true; len(seen) < 3 {
				return fmt.Errorf("seen %v", seen)
			}
			return nil
		})
		stop()
	}
}

// keepWriting has a client run first, and then the statements again and again. None may fail.
func keepWriting(t *testing.T, in activate.Instance, first string, statements ...string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "sql", statetest.Outputs(Type, in)["path"], first, "-")
	stdin, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	testkit.Check(t, cmd.Start())
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cmd.Wait()
		for n, answers := 0, bufio.NewScanner(out); ; n++ {
			if fmt.Fprintln(stdin, statements[n%len(statements)]); !answers.Scan() {
				return
			}
			if answers.Text() != "done <nil>" {
				t.Errorf("the application got %s", answers.Text())
				return
			}
		}
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}

// Release 1ccab31 made an empty file for a database without a package.
func TestEmptyFileIsCopied(t *testing.T) {
	from := t.TempDir()
	testkit.Check(t, os.WriteFile(filepath.Join(from, file), nil, 0o600))
	if copied, err := copyAllDatabases(t.Context(), from, t.TempDir(), []string{file}); err != nil || copied.Facts["tables"] != "0" {
		t.Errorf("%v, %v", copied, err)
	}
}

func TestTruncatedIsRefused(t *testing.T) {
	t.Parallel()
	in, m := instance(t, "CREATE TABLE big AS SELECT randomblob(20000);"), New(t.TempDir())
	testkit.Check(t, m.Create(t.Context(), in))

	statetest.RefusesTruncated(t, m, in, file)
}

func TestPackageSQLStaysInItsDirectory(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root hides other files from a program")
	}
	prod := instance(t, "")
	testkit.Check(t, New(t.TempDir()).Start(t.Context(), prod))
	path := quoted(filepath.Join(prod.StateDir, "live", file))
	for text, want := range map[string]string{
		"ATTACH " + path + ` AS prod; DELETE FROM prod."re cords";`: "own directory",
		".open " + path + "\n": "sqlite3 shell",
	} {
		if err := New(t.TempDir()).Start(t.Context(), instance(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	if got, err := query(t.Context(), prod, `SELECT name FROM "re cords"`); err != nil || len(got) != 1 {
		t.Errorf("production has %q: %v", got, err)
	}
}
