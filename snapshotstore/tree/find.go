package tree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"sort"
	"strings"
)

// ErrNoPath means that the requested path does not exist in a snapshot.
var ErrNoPath = errors.New("the snapshot has no such file or directory")

// Along returns the top directory of a snapshot, followed by the entry for each element of a path. It follows no symlink.
func (r *Reader) Along(ctx context.Context, top *Entry, name string) ([]*Entry, error) {
	way := []*Entry{top}
	for element := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		next, err := (*Entry)(nil), ErrNoPath
		if dir := way[len(way)-1]; dir.Kind == Dir {
			next, err = r.find(ctx, dir.Children(Snapshot)[0], element)
		}
		if err != nil {
			return nil, fmt.Errorf("%.200q: %w", name, err)
		}
		way = append(way, next)
	}
	return way, nil
}

// find searches the parts of a large directory by bisection, because each may have to be fetched.
func (r *Reader) find(ctx context.Context, dir Child, name string) (*Entry, error) {
	o, err := r.Object(dir)
	if err != nil {
		return nil, err
	}
	for i := range o.Entries {
		if o.Entries[i].Name == name {
			return &o.Entries[i], nil
		}
	}
	parts := o.Parts()
	after := sort.Search(len(parts), func(i int) (beginsLater bool) {
		r.eachEntry(ctx, parts[i], func(first *Entry, failed error) bool {
			err, beginsLater = cmp.Or(err, failed), failed != nil || first.Name > name
			return false
		})
		return beginsLater
	})
	if err != nil || after == 0 {
		return nil, cmp.Or(err, ErrNoPath)
	}
	return r.find(ctx, parts[after-1], name)
}
