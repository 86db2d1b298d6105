package fileset

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestDependentUsesWhatWasLoaded works on a loaded state as a dependent does: as a user of its own, in the fileset's group.
func TestDependentUsesWhatWasLoaded(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "needs root, to act as other users")
	}
	const fileset, dependent = 54321, 54322
	for name, tc := range map[string]struct {
		owner, writer int // in the payload
		mode          fs.FileMode
	}{
		"an archive":             {0, 0, 0o664},
		"a snapshot of past ids": {54001, 54002, 0o664},
		"its own snapshot":       {fileset, dependent, 0o644},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, m, payload := instance(t), New(t.TempDir()), t.TempDir()
			in.StateDir, in.Spec.UID, in.Spec.GID = filepath.Join(testkit.OpenDir(t), "state"), fileset, fileset
			delete(in.Settings, "targetDir")
			uploads, one := filepath.Join(payload, "uploads"), filepath.Join(payload, "uploads/one")
			err := errors.Join(os.Mkdir(uploads, 0o700), os.WriteFile(one, []byte("a"), 0o644), os.Chown(one, tc.writer, tc.owner))
			for _, dir := range []string{payload, uploads} {
				err = errors.Join(err, os.Chown(dir, tc.owner, tc.owner), os.Chmod(dir, 0o770))
			}
			testkit.Check(t, err, m.Load(t.Context(), in, activate.Payload{Dir: payload}), m.Start(t.Context(), in))
			// The payload lacks the state directory app/data.
			cmd := exec.Command("sh", "-ec", "printf b >> uploads/one; printf c > uploads/two; printf d > app/data/new; cat uploads/* app/data/new")
			cmd.Dir = target(in)
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: dependent, Gid: dependent, Groups: []uint32{fileset}}}
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != "abcd" {
				t.Errorf("the dependent got %q: %v", out, err)
			}
			if fi, err := os.Stat(filepath.Join(target(in), "uploads/one")); err != nil || fi.Mode() != tc.mode {
				t.Errorf("the file is %v, want mode %v: %v", fi, tc.mode, err)
			}
		})
	}
}
