package archive

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// ErrNoPath means that a snapshot lacks the part that was asked for.
var ErrNoPath = errors.New("the snapshot has no such file or directory")

// part writes one entry below top with all that is in it, after the directories that lead to it.
func (x *exporter) part(top *tree.Entry, name string) error {
	way, err := x.wayTo(top, name)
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
	return x.trees.Walk(x.ctx, at, way[len(way)-1], func(path string, e *tree.Entry) error {
		if leadsOut := e.Kind == tree.HardLink && at != "." && !strings.HasPrefix(e.Target, at+"/"); leadsOut {
			file, err := x.wayTo(top, e.Target)
			if err != nil {
				return fmt.Errorf("the hard link %q: %s", path, err.Error()) // not ErrNoPath: a part has been written
			}
			e = file[len(file)-1]
		}
		return x.entry(path, e)
	})
}

// wayTo returns top, and an entry for each element of a path.
func (x *exporter) wayTo(top *tree.Entry, name string) ([]*tree.Entry, error) {
	way := []*tree.Entry{top}
	for element := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		next, err := x.child(way[len(way)-1], element)
		if err != nil {
			return nil, fmt.Errorf("%.200q: %w", name, err)
		}
		way = append(way, next)
	}
	return way, nil
}

func (x *exporter) child(dir *tree.Entry, name string) (*tree.Entry, error) {
	if dir.Kind == tree.Dir {
		for e, err := range x.trees.Entries(x.ctx, dir, tree.Snapshot) {
			if err != nil || e.Name == name {
				return e, err
			}
		}
	}
	return nil, ErrNoPath
}
