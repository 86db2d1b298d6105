package statetest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// RefusesTruncated dumps a stopped service's data, and damages each file that a pattern matches: empty, cut in half, and without its last bytes. Load
// must refuse each, and an empty payload, without the help of facts, which an imported archive lacks.
func RefusesTruncated(t *testing.T, m activate.Stateful, in activate.Instance, patterns ...string) {
	t.Helper()
	whole, before := dump(t, t.Context(), m, in, true)
	whole.Facts = nil
	if m.Load(t.Context(), in, activate.Payload{Dir: t.TempDir()}) == nil {
		t.Fatal("an empty payload was loaded")
	}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(whole.Dir, pattern))
		if err != nil || len(paths) == 0 {
			t.Fatalf("the payload has no %s: %v", pattern, err)
		}
		for _, path := range paths {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			name := path[len(whole.Dir):]
			for _, size := range []int{0, len(b) / 2, max(0, len(b)-3)} {
				p := keep(t, whole, filepath.Join(t.TempDir(), "cut"))
				if err := errors.Join(os.Remove(p.Dir+name), os.WriteFile(p.Dir+name, b[:size], 0o600)); err != nil {
					t.Fatal(err)
				}
				if err := m.Load(t.Context(), in, p); err == nil || errors.Is(err, activate.ErrUntried) {
					t.Errorf("%s with %d of %d bytes: %v", name, size, len(b), err)
				}
			}
		}
	}
	_, after := dump(t, t.Context(), m, in, true)
	same(t, "after loads that failed", before, after, whole, whole)
	if err := m.Load(t.Context(), in, whole); err != nil {
		t.Errorf("the whole payload: %v", err)
	}
}
