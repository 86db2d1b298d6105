package process

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestSeriesOfStops starts each instance again right after its stop. The late removal must take the old directories only.
func TestSeriesOfStops(t *testing.T) {
	t.Parallel()
	const instances = 4 * fewStops
	bin, runs, states := trash{log: slog.Default()}, t.TempDir(), t.TempDir()
	instance := func(i int) activate.Instance {
		return activate.Instance{RunDir: filepath.Join(runs, fmt.Sprint(i)), StateDir: filepath.Join(states, fmt.Sprint(i)), LogDir: states}
	}
	start := func(i int, file string) {
		if err := makeDirs(instance(i), nil); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(tempDir(instance(i)), file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range instances {
		start(i, "old")
		if err := bin.remove(instance(i)); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Lstat(instance(i).RunDir); err == nil {
			t.Fatalf("stop %d left its run directory", i)
		}
		start(i, "new")
	}
	aside, _ := filepath.Glob(filepath.Join(runs, "stopped.*"))
	for _, dir := range aside {
		if info, err := os.Stat(dir); err == nil && info.Mode().Perm() != 0o700 {
			t.Errorf("%s waits with mode %v", dir, info.Mode())
		}
	}
	testkit.Await(t, time.Minute, "only the new directories", func() string {
		if left, _ := os.ReadDir(runs); len(left) != instances {
			return fmt.Sprint(left)
		}
		return ""
	})
	if kept, _ := filepath.Glob(filepath.Join(runs, "*", tempName, "new")); len(kept) != instances {
		t.Errorf("the new starts have %d files", len(kept))
	}
}
