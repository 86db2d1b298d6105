package data

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// The files have few bytes, but each takes an inode and a whole block.
func TestRestoreOfManySmallFiles(t *testing.T) {
	const files = 600
	for lack, options := range map[string]string{"inodes are needed": "size=64m,nr_inodes=1000", "B are needed": "size=4m"} {
		dir, d, of := testkit.MountTmpfs(t, t.TempDir(), options), newStore(t, nil), papers(t)
		of.Instance.StateDir, of.Stage = filepath.Join(dir, "state"), Stage(filepath.Join(dir, "stage"))
		fill := func(prefix string) (err error) {
			for n := 0; n < files && err == nil; n++ {
				err = os.WriteFile(prefix+strconv.Itoa(n), []byte("x"), 0o600)
			}
			return err
		}
		write(t, of, "one")
		whileRunning(t, of, fill)
		saved, err := d.Dump(t.Context(), &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}, of, Ended)
		testkit.Check(t, err)
		write(t, of, "two")
		of.Stage.MarkUntouched("two")
		if _, err := d.Load(t.Context(), of, saved.Snapshot); err != nil || read(t, of) != "one" || of.Stage.UntouchedSince() != "" {
			t.Errorf("%s: a restore in place: %v; untouched since %q", options, err, of.Stage.UntouchedSince())
		}

		whileRunning(t, of, func(path string) error {
			dir, err := filepath.EvalSymlinks(filepath.Dir(path))
			return cmp.Or(err, os.RemoveAll(dir))
		})
		write(t, of, "three")
		testkit.Check(t, fill(filepath.Join(dir, "other")))
		of.Stage.MarkUntouched("three")
		_, err = d.Load(t.Context(), of, saved.Snapshot)
		if !disk.IsFull(err) || !strings.Contains(err.Error(), lack) || read(t, of) != "three" || of.Stage.UntouchedSince() != "three" {
			t.Errorf("%s: a restore without room: %v; untouched since %q", options, err, of.Stage.UntouchedSince())
		}
	}
}
