package inside

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPlacesInVolumes(t *testing.T) {
	t.Parallel()
	volumes := []state.Bind{{At: "/lib", Own: "lib"}, {At: "/lib/data", Shared: "data", Subpath: "pg"}, {At: "/lib/data/pg_wal", Shared: "wal"},
		{At: "/lib/data/conf", Shared: "conf", ReadOnly: true}, {At: "/log/slow.log", Shared: "slow", Subpath: "slow.log"}}
	for place, want := range map[database.Place]string{
		{Dir: "/lib/data"}:                    "data:pg: wal:.:",
		{Dir: "/lib/18"}:                      "db:lib/18:",
		{Dir: "/lib", Pattern: "bin*"}:        "db:lib:bin*",
		{Dir: "/log", Pattern: "slow.log*"}:   "slow:slow.log:",
		{Dir: "/elsewhere", Pattern: "*.log"}: "",
	} {
		var got []string
		for _, p := range placesInVolumes(place, "db", volumes) {
			got = append(got, fmt.Sprint(p.service, ":", p.Dir, ":", p.Pattern))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%v is %q, want %q", place, got, want)
		}
	}
}

func TestOnlyOpenedFilesAreKept(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	testkit.Check(t, err)
	watch, err := newWriteWatch()
	testkit.Check(t, err)
	names := []string{"app/live.db", "app/old.db", "backups/read.db"}
	for _, name := range names {
		testkit.Check(t, root.MkdirAll(filepath.Dir(name), 0o700))
		testkit.Check(t, root.WriteFile(name, nil, 0o600))
		testkit.Check(t, watch.add(filepath.Join(root.Name(), name)))
	}
	for name, mode := range map[string]int{"app/live.db": os.O_RDWR, "backups/read.db": os.O_RDONLY} {
		f, err := root.OpenFile(name, mode, 0)
		testkit.Check(t, err)
		testkit.Check(t, f.Close())
	}
	untouched, err := watch.end()
	testkit.Check(t, err)
	testkit.Check(t, keepOnly(root, slices.DeleteFunc(names, func(name string) bool {
		id, err := idOf(filepath.Join(root.Name(), name))
		return err != nil || untouched[id]
	})))
	top, _ := fs.Glob(root.FS(), "*")
	if left, _ := fs.Glob(root.FS(), "*/*"); !slices.Equal(append(top, left...), []string{"app", "app/live.db"}) {
		t.Errorf("%v and %v are left", top, left)
	}
}
