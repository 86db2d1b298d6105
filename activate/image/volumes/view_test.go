package volumes

import (
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// pathsOf mounts one after the other, as the kernel does, and returns where a file of the volume v is seen.
func pathsOf(file string, mounts []state.Bind) (paths []string) {
	for _, m := range mounts {
		paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(p, m.At+"/") })
		if rest, ok := strings.CutPrefix("v/"+file, path.Join(m.Shared, m.Subpath)+"/"); ok {
			paths = append(paths, m.At+"/"+rest)
		}
	}
	return paths
}

func randomMounts(r *rand.Rand) (all []state.Bind) {
	for _, at := range []string{"/a", "/a/p", "/a/p/q", "/a/q", "/ab", "/ab/p"} {
		switch r.IntN(8) {
		case 0:
			all = append(all, state.Bind{At: at})
		case 1:
			all = append(all, state.Bind{At: at, Shared: "w"})
		case 2, 3, 4:
			all = append(all, state.Bind{At: at, Shared: "v", Subpath: []string{"", "p", "q", "p/q"}[r.IntN(4)]})
		}
	}
	return all
}

func TestNoFileVanishesUntold(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for _, file := range []string{"x", "p/x", "pq/x", "q/x", "p/p/x", "p/q/x", "q/p/q/x", "p/q/p/x"} {
		dir := t.TempDir()
		name := path.Join(dir, "v/live", file)
		testkit.Check(t, os.MkdirAll(path.Dir(name), 0o755))
		testkit.Check(t, os.WriteFile(name, nil, 0o644))
		for range 500 {
			c := Change{Old: randomMounts(r), New: randomMounts(r)}
			before, after, orphans := pathsOf(file, c.Old), pathsOf(file, c.New), c.Orphans(StateDir(dir+"/db"))
			vanishes := len(before) > 0 && len(after) == 0
			stays := !slices.ContainsFunc(before, func(p string) bool { return !slices.Contains(after, p) })
			told := len(orphans) > 0
			if (vanishes || stays) && told != vanishes {
				t.Fatalf("%s is at %v, then at %v; orphans: %+v\n%+v", file, before, after, orphans, c)
			}
		}
	}
}
