package data

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// oneKey gives its key once, as if the leader were then out of reach.
type oneKey struct{ given bool }

func (*oneKey) All(string) [][32]byte  { return [][32]byte{{1}} }
func (*oneKey) Use(*state.State) error { return nil }

func (k *oneKey) Key(context.Context, string) (*[32]byte, error) {
	if k.given {
		return nil, errors.New("no leader")
	}
	k.given = true
	return &[32]byte{1}, nil
}

// A capture has the files, the facts and the time of its own moment, and needs no other node.
func TestCapture(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("setcap"); err != nil || os.Geteuid() != 0 {
		testkit.Missing(t, "it takes root and setcap")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, d, from, to := t.Context(), newStore(t, nil), papers(t), papers(t)
	objects, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }}) // new files are cached
	must(err)
	defer objects.Close()
	d.cfg.Objects = objects
	d.cfg.Keys = new(oneKey)
	s := &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}
	whileRunning(t, from, func(path string) error {
		shell := func(script string) {
			cmd := exec.Command("sh", "-ec", script)
			cmd.Dir = filepath.Dir(path)
			must(cmd.Run())
		}
		shell("mkdir d; touch gains; for f in keeps loses d/moves; do echo x >$f; setcap cap_net_raw+p $f; done")
		_, err := d.Dump(ctx, s, from, Running)
		must(err)
		shell("printf before >paper; ln paper twin; setcap -r loses; setcap cap_kill+p gains; mv d e")
		want, err := from.Module.Dump(ctx, from.Instance, "", false)
		must(err)
		finish, err := d.Capture(ctx, s, from)
		must(err)
		thawed := time.Now()
		shell("printf afterwards >paper; rm keeps")
		got, err := finish(ctx)
		must(err)
		facts, err := d.readFacts(ctx, from.Stage, got.Snapshot.Facts)
		must(err)
		if len(facts) != 5 || !maps.Equal(facts, want.Facts) || got.Live || got.Snapshot.At.After(thawed) {
			t.Errorf("%+v has the facts %v, want %v", got, facts, want.Facts)
		}
		_, err = d.Load(ctx, to, got.Snapshot)
		return err
	})
	if got := read(t, to); got != "before" {
		t.Errorf("loaded %q", got)
	}
}
