package layer

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
)

// MaxStacked is the most directories that an image has in its overlay, as in Docker. Lower layers share one.
const MaxStacked = 127

// Whiteouts are names in a layer that delete files of lower layers (image-spec, layer.md).
const (
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq" // deletes the directory's whole content
)

const maxLinks = 40 // on the way to a file, as on Linux

var errLongPath = errors.New("the entry's path is too long")

// Layer is the index of a layer.
type Layer struct {
	ID    string // names its DataFile
	Index []byte
}

// Change is an entry of a Diff.
type Change struct {
	Entry
	// The content of a File is in the DataFile of this layer, at this offset.
	Layer  string
	Offset int64
}

// Diff is the content of one directory of an overlay. Each path occurs once and after its parent, which is a Directory.
// The target of a HardLink is an earlier File. So whoever creates the entries in an empty directory follows no link.
type Diff []Change

// node is an entry of the merged file tree. Each layer copies the directories that it changes, so the trees of earlier layers stay unchanged.
type node struct {
	*Change  // hard links share it
	children map[string]*node
	layer    int // the last layer that added this entry, or something below it
}

type merger struct {
	root    *node
	layer   int
	entries int
	bytes   int64
}

// Stack applies layers, the lowest first, and returns the directories of an overlay that shows the result, in the same order.
func Stack(layers []Layer) ([]Diff, error) {
	m := &merger{root: newImplicitDir()}
	var diffs []Diff
	below := m.root
	for i, l := range layers {
		m.layer = i + 1
		if err := m.apply(l); err != nil {
			return nil, fmt.Errorf("layer %d: %w", m.layer, err)
		}
		if len(layers)-i <= MaxStacked {
			diffs = append(diffs, m.diff(nil, "", below.children, m.root.children, map[*Change]string{}))
			below = m.root
		}
		if m.bytes > MaxBytes {
			return nil, errBytes
		}
	}
	return diffs, nil
}

func newImplicitDir() *node {
	return &node{Change: &Change{Entry: Entry{Kind: Directory, Mode: 0o755}}, children: map[string]*node{}}
}

func (m *merger) apply(l Layer) error {
	entries, err := ParseIndex(l.Index)
	if err != nil {
		return err
	}
	var offset int64
	for _, e := range entries {
		c := &Change{Entry: e}
		if e.Size > 0 {
			c.Layer, c.Offset = l.ID, offset
			offset += e.Size
		}
		if err := m.add(c); err != nil {
			return fmt.Errorf("%.200q: %w", e.Path, err)
		}
		if m.entries++; m.entries > MaxEntries {
			return errEntries
		}
	}
	return nil
}

func (m *merger) add(c *Change) error {
	dir, name, err := m.parent(c.Path)
	if err != nil {
		return err
	}
	old := dir.children[name]
	switch {
	case name == opaqueWhiteout:
		for name := range dir.children {
			m.hide(dir, name)
		}
	case strings.HasPrefix(name, whiteoutPrefix):
		m.hide(dir, strings.TrimPrefix(name, whiteoutPrefix))
	case c.Kind == Absent:
		delete(dir.children, name)
	case c.Kind == HardLink:
		return m.link(dir, name, c.Target)
	case c.Kind == Directory:
		if old == nil || old.Kind != Directory {
			old = newImplicitDir()
		}
		dir.children[name] = m.copyForLayer(old)
		dir.children[name].Change = c
	default:
		dir.children[name] = &node{Change: c, layer: m.layer}
	}
	return nil
}

// hide removes what lower layers have at a name. What this layer has added stays, wherever the whiteout stands in it.
func (m *merger) hide(dir *node, name string) {
	n := dir.children[name]
	if n == nil || n.layer != m.layer {
		delete(dir.children, name)
		return
	}
	for name := range n.children {
		m.hide(n, name)
	}
}

func (m *merger) link(dir *node, name, target string) error {
	from, base, err := m.parent(target)
	if err != nil {
		return err
	}
	n := from.children[base]
	if n == nil || n.Kind == Directory {
		return fmt.Errorf("the entry is a hard link to %.200q, which is not a file", target)
	}
	from.children[base] = new(*n) // a link cannot lead to another directory of the overlay, so the target counts as changed
	dir.children[name] = &node{Change: n.Change, layer: m.layer}
	return nil
}

// copyForLayer returns a directory that the present layer may change.
func (m *merger) copyForLayer(dir *node) *node {
	if dir.layer == m.layer {
		return dir
	}
	return &node{Change: dir.Change, children: maps.Clone(dir.children), layer: m.layer}
}

// parent returns the directory that a path is in, ready for a change, and the name in it.
func (m *merger) parent(at string) (dir *node, name string, err error) {
	above, name := path.Split(at)
	way, _, err := Resolve(m.root, above, func(dir *node, name string) (*node, string, error) {
		if n := dir.children[name]; n != nil {
			return n, n.Target, nil
		}
		return &node{}, "", nil
	})
	if err != nil {
		return nil, "", err
	}
	if all := append(slices.Clip(way), name); len(strings.Join(all, "/")) > maxPath ||
		slices.ContainsFunc(all, func(name string) bool { return len(strings.TrimPrefix(name, whiteoutPrefix)) > maxName }) {
		return nil, "", errLongPath
	}
	m.root = m.copyForLayer(m.root)
	dir = m.root
	for _, part := range way {
		next := dir.children[part]
		if next == nil {
			next = newImplicitDir()
		}
		if next.Kind != Directory {
			return nil, "", fmt.Errorf("%q is a file, but the layer uses it as a directory", part)
		}
		if next.layer != m.layer {
			m.entries++
		}
		dir.children[part] = m.copyForLayer(next)
		dir = dir.children[part]
	}
	return dir, name, nil
}

// diff appends what turns one directory into another. first has the path at which each file was seen.
func (m *merger) diff(out Diff, dir string, before, after map[string]*node, first map[*Change]string) Diff {
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	names = slices.DeleteFunc(names, func(name string) bool { return before[name] == after[name] })
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		at, n := path.Join(dir, name), after[name]
		switch {
		case n == nil:
			out = append(out, Change{Entry: Entry{Path: at, Kind: Absent}})
		case n.Kind == File && first[n.Change] != "":
			out = append(out, Change{Entry: Entry{Path: at, Kind: HardLink, Target: first[n.Change]}})
		default:
			c := *n.Change
			c.Path, first[n.Change] = at, at
			m.bytes += c.Size
			if out = append(out, c); n.Kind == Directory {
				out = m.diff(out, at, before[name].listing(), n.children, first)
			}
		}
	}
	return out
}

func (n *node) listing() map[string]*node {
	if n == nil {
		return nil
	}
	return n.children
}

// Resolve walks a path as a process with this root would, and returns the names on the way without links, and the end.
// step looks a name up in a directory; for a symbolic link it returns the target.
func Resolve[N any](root N, name string, step func(dir N, name string) (N, string, error)) (way []string, end N, err error) {
	nodes, rest := []N{root}, strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		part := rest[0]
		if rest = rest[1:]; part == "" || part == "." {
			continue
		}
		if part == ".." {
			way = way[:max(len(way)-1, 0)]
			continue
		}
		next, target, err := step(nodes[len(way)], part)
		if err != nil {
			return nil, end, err
		}
		if target == "" {
			way = append(way, part)
			nodes = append(nodes[:len(way)], next)
			continue
		}
		if links++; links > maxLinks {
			return nil, end, syscall.ELOOP
		}
		if rest = append(strings.Split(target, "/"), rest...); path.IsAbs(target) {
			way = nil
		}
	}
	return way, nodes[len(way)], nil
}
