package data

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/fileset"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func newStore(t *testing.T, fetch func(context.Context, string, snapshotstore.FetchOptions) error) *Store {
	t.Helper()
	objects, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = objects.Close() })
	return New(Config{Node: "n1", Objects: objects, Fetch: fetch, Log: slog.New(slog.DiscardHandler)})
}

// papers is a state that consists of files, with a directory and a stage of its own.
func papers(t *testing.T) Target {
	t.Helper()
	dir := t.TempDir()
	r := state.InstanceSpec{System: "default", Service: "papers", Container: fileset.Type, Managed: true, Spec: state.Spec{Type: fileset.Type}}
	in := activate.Instance{ID: "n1/papers", Attempt: 1, Service: "papers", Container: fileset.Type, Type: fileset.Type, StateDir: filepath.Join(dir, "state"),
		Settings: map[string]string{"stateDirs": "in"}}
	return Target{Spec: r, Instance: in, Module: fileset.New(filepath.Join(dir, "module")), Stage: Stage(filepath.Join(dir, "stage"))}
}

// whileRunning starts the service for as long as use takes, which gets the path of its one file.
func whileRunning(t *testing.T, of Target, use func(path string) error) {
	t.Helper()
	err := of.Module.Start(t.Context(), of.Instance)
	if err == nil {
		err = use(filepath.Join(statetest.Outputs(fileset.Type, of.Instance)["path"], "in", "paper"))
	}
	if err = errors.Join(err, of.Module.Stop(t.Context(), of.Instance)); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, of Target, text string) {
	t.Helper()
	whileRunning(t, of, func(path string) error { return os.WriteFile(path, []byte(text), 0o600) })
}

func read(t *testing.T, of Target) (text string) {
	t.Helper()
	whileRunning(t, of, func(path string) error {
		b, err := os.ReadFile(path)
		text = string(b)
		return err
	})
	return text
}

// A snapshot can be loaded elsewhere, with a stage of its own, while the service that it is of is being restored: as a drill does.
func TestDumpAndLoad(t *testing.T) {
	t.Parallel()
	d := newStore(t, nil)
	s := &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}
	source, drill := papers(t), papers(t)
	write(t, source, "one")
	first, err := d.Dump(t.Context(), s, source, Ended)
	if err != nil || first.Live || first.Fresh == 0 || first.Snapshot.Files != 1 {
		t.Fatalf("%+v, %v", first, err)
	}
	if err := markRestore(source.Stage, first.Snapshot.ID); err != nil {
		t.Fatal(err)
	}
	write(t, source, "two")
	write(t, drill, "to be replaced")
	if l, err := d.Load(t.Context(), drill, first.Snapshot); err != nil || l.Written == 0 {
		t.Fatalf("%+v, %v", l, err)
	}
	if got := read(t, drill) + ", " + read(t, source); got != "one, two" {
		t.Errorf("loaded, and what the source has: %s", got)
	}
	if snap, err := source.Stage.RestoringIn(0); err != nil || snap.ID != first.Snapshot.ID {
		t.Errorf("the note of the source's own restore: %q, %v", snap.ID, err)
	}
}

// markRestore leaves the marker of an earlier release's unfinished restore.
func markRestore(stage Stage, id string) error {
	return os.WriteFile(filepath.Join(string(stage), restoringFile), []byte(`{"ID": "`+id+`"}`), 0o600)
}

// After a warm copy the load has nothing left to write.
func TestWarmCopy(t *testing.T) {
	t.Parallel()
	d := newStore(t, func(context.Context, string, snapshotstore.FetchOptions) error { return nil }) // all is here
	s := &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}
	source, target := papers(t), papers(t)
	write(t, source, "kept")
	dumped, err := d.Dump(t.Context(), s, source, Running)
	if err == nil {
		err = d.Warm(t.Context(), s, dumped.Snapshot, target.Stage)
	}
	if err != nil {
		t.Fatal(err)
	}
	if l, err := d.Load(t.Context(), target, dumped.Snapshot); err != nil || l.Written != 0 {
		t.Errorf("the load after a warm copy: %+v, %v", l, err)
	}
	if got := read(t, target); got != "kept" {
		t.Errorf("loaded %q", got)
	}
}

// After a crash only the note of a restore is left in a stage, until that restore has ended.
func TestSweep(t *testing.T) {
	t.Parallel()
	stage := Stage(filepath.Join(t.TempDir(), "default", "db"))
	if err := stage.EndRestore(); err != nil {
		t.Errorf("without a restore: %v", err)
	}
	for _, what := range []string{"state/a", ".state.warm/b", "dump/c"} {
		dir, err := stage.path(what)
		if err == nil {
			err = os.MkdirAll(dir, 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(markRestore(stage, "x"), stage.Sweep()); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(string(stage)); err != nil || len(left) != 1 || left[0].Name() != restoringFile {
		t.Errorf("left are %v, %v", left, err)
	}
	if snap, err := stage.RestoringIn(0); err != nil || snap.ID != "x" {
		t.Errorf("%+v, %v", snap, err)
	}
	if err := stage.EndRestore(); err != nil {
		t.Fatal(err)
	}
	if _, err := stage.RestoringIn(0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the end: %v", err)
	}
}

// The agent reads a database's dump with its own rights, so a link in it must not reach the module.
func TestDumpWithALink(t *testing.T) {
	t.Parallel()
	d, dir := newStore(t, nil), t.TempDir()
	d.cfg.Objects.UseKeys([32]byte{})
	if err := os.Symlink("/etc/shadow", filepath.Join(dir, "dump.sql")); err != nil {
		t.Fatal(err)
	}
	info, err := d.cfg.Objects.PutState(t.Context(), dir, snapshotstore.StateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, typ := range []string{types.PostgreSQL, types.MySQL} {
		target := Target{Instance: activate.Instance{Type: typ}, Stage: Stage(t.TempDir())}
		if _, err := d.Load(t.Context(), target, state.Snapshot{ID: info.Root.String()}); err == nil || !strings.Contains(err.Error(), "not a regular file") {
			t.Errorf("%s: %v", typ, err)
		}
	}
}

// endless is a module whose dump grows until it is ended, or the disk is full.
type endless struct{ activate.Stateful }

func (endless) Dump(ctx context.Context, _ activate.Instance, dir string, _ bool) (activate.Payload, error) {
	f, err := os.Create(filepath.Join(dir, "dump"))
	if err != nil {
		return activate.Payload{}, err
	}
	defer f.Close()
	for err == nil {
		if _, err = f.Write(make([]byte, 1<<20)); err == nil && disk.IsFull(checkSpaceForTest(Stage(dir), 0)) {
			<-ctx.Done() // how much more it would write depends on the machine's load
			err = ctx.Err()
		}
	}
	return activate.Payload{}, err
}

// This test is not parallel. A child of another test would hold the dump open until its exec, and so delay the freeing of its room.
func TestDumpLeavesRoom(t *testing.T) {
	of := papers(t)
	of.Module, of.Stage = endless{}, Stage(filepath.Join(statetest.SmallDisk(t, "40m"), "stage"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := newStore(t, nil).Dump(ctx, &state.State{}, of, Running)
	if !disk.IsFull(err) || !strings.Contains(err.Error(), "of the 41.9 MB of free disk space") || checkSpaceForTest(of.Stage, 30<<20) != nil {
		t.Errorf("%v; afterwards: %v", err, checkSpaceForTest(of.Stage, 30<<20))
	}
}
