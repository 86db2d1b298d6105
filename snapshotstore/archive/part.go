package archive

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// exportSubtree writes the entry at the path name with everything inside it, preceded by its parent directories.
func (x *exporter) exportSubtree(top *tree.Entry, name string) error {
	way, err := x.trees.Along(x.ctx, top, name)
	if err != nil {
		return err
	}
	at := "."
	for i, above := range way[:len(way)-1] {
		if err := x.entry(at, above); err != nil {
			return err
		}
		at = tree.Join(at, way[i+1].Name)
	}
	copies := map[string]string{} // for a file outside the part, the first of its names inside
	return x.trees.Walk(x.ctx, at, way[len(way)-1], func(path string, e *tree.Entry) error {
		if leadsOut := e.Kind == tree.HardLink && at != "." && !strings.HasPrefix(e.Target, at+"/"); leadsOut {
			if first, again := copies[e.Target]; again {
				return x.entry(path, &tree.Entry{Kind: tree.HardLink, Target: first})
			}
			copies[e.Target] = path
			file, err := x.trees.Along(x.ctx, top, e.Target)
			if err != nil {
				return fmt.Errorf("the hard link %q: %s", path, err.Error()) // do not wrap ErrNoPath, because some output has already been written
			}
			e = file[len(file)-1]
		}
		return x.entry(path, e)
	})
}
