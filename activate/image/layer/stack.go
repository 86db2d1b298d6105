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

// MaxStacked is the most lower directories in an image's overlay mount, as in Docker. Any excess lowest layers are merged into one.
const MaxStacked = 127

// Whiteouts are names in a layer that delete files of lower layers (image-spec, layer.md).
const (
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq" // deletes the directory's whole content
)

const maxSymlinksFollowed = 40 // the most symlinks followed while resolving one path, as on Linux

var errLongPath = errors.New("the entry's path is too long")

// Layer is one image layer: its ID and its encoded list of files.
type Layer struct {
	ID    string // identifies the layer's DataFile, which holds its files' contents
	Index []byte
}

// Change is one file in a Diff: its metadata, and where its content is stored.
type Change struct {
	Entry
	// For a regular file, Layer and Offset say in which layer's DataFile its content is, and where.
	Layer  string
	Offset int64
}

// Diff lists the files of one lower directory of an overlay mount. Each path occurs once, after its parent Directory, and the target of a HardLink is
// an earlier File. So creating the entries in an empty directory never follows a symlink.
type Diff []Change

// mergedTreeNode is an entry of the merged file tree. Each layer copies the directories that it changes, so the trees of earlier layers stay unchanged.
type mergedTreeNode struct {
	*Change  // hard links to one file share the same Change
	children map[string]*mergedTreeNode
	layer    int // the last layer that added this entry, or something below it
}

type layerMerger struct {
	root    *mergedTreeNode
	layer   int
	entries int
	bytes   int64
}

// Stack merges image layers, the lowest first, and returns the contents of the overlay mount's lower directories, in the same order.
func Stack(layers []Layer) ([]Diff, error) {
	m := &layerMerger{root: newImplicitDir()}
	var diffs []Diff
	below := m.root
	for i, l := range layers {
		m.layer = i + 1
		if err := m.applyLayer(l); err != nil {
			return nil, fmt.Errorf("layer %d: %w", m.layer, err)
		}
		if len(layers)-i <= MaxStacked {
			diffs = append(diffs, m.appendDirDiff(nil, "", below.children, m.root.children, map[*Change]string{}))
			below = m.root
		}
		if m.bytes > MaxBytes {
			return nil, errImageTooLarge
		}
	}
	return diffs, nil
}

func newImplicitDir() *mergedTreeNode {
	return &mergedTreeNode{Change: &Change{Kind: Directory, Mode: 0o755}, children: map[string]*mergedTreeNode{}}
}

func (m *layerMerger) applyLayer(l Layer) error {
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
		if err := m.applyChange(c); err != nil {
			return fmt.Errorf("%.200q: %w", e.Path, err)
		}
		if m.entries++; m.entries > MaxEntries {
			return errTooManyEntries
		}
	}
	return nil
}

func (m *layerMerger) applyChange(c *Change) error {
	dir, name, err := m.writableParentDir(c.Path)
	if err != nil {
		return err
	}
	old := dir.children[name]
	switch {
	case name == opaqueWhiteout:
		for name := range dir.children {
			m.applyWhiteout(dir, name)
		}
	case strings.HasPrefix(name, whiteoutPrefix):
		m.applyWhiteout(dir, strings.TrimPrefix(name, whiteoutPrefix))
	case c.Kind == Absent:
		delete(dir.children, name)
	case c.Kind == HardLink:
		return m.addHardLink(dir, name, c.Target)
	case c.Kind == Directory:
		if old == nil || old.Kind != Directory {
			old = newImplicitDir()
		}
		dir.children[name] = m.copyDirOnWrite(old)
		dir.children[name].Change = c
	default:
		dir.children[name] = &mergedTreeNode{Change: c, layer: m.layer}
	}
	return nil
}

// applyWhiteout removes what lower layers have under name. Files that the current layer adds stay, even if they precede the whiteout.
func (m *layerMerger) applyWhiteout(dir *mergedTreeNode, name string) {
	n := dir.children[name]
	if n == nil || n.layer != m.layer {
		delete(dir.children, name)
		return
	}
	for name := range n.children {
		m.applyWhiteout(n, name)
	}
}

func (m *layerMerger) addHardLink(dir *mergedTreeNode, name, target string) error {
	from, base, err := m.writableParentDir(target)
	if err != nil {
		return err
	}
	n := from.children[base]
	if n == nil || n.Kind == Directory {
		return fmt.Errorf("the entry is a hard link to %.200q, which is not a file", target)
	}
	from.children[base] = new(*n) // a hard link cannot point into another lower directory of the overlay, so its target counts as changed in this layer
	dir.children[name] = &mergedTreeNode{Change: n.Change, layer: m.layer}
	return nil
}

// copyDirOnWrite returns a copy-on-write version of a directory, which the layer being applied may modify.
func (m *layerMerger) copyDirOnWrite(dir *mergedTreeNode) *mergedTreeNode {
	if dir.layer == m.layer {
		return dir
	}
	return &mergedTreeNode{Change: dir.Change, children: maps.Clone(dir.children), layer: m.layer}
}

// writableParentDir returns a modifiable version of a path's parent directory, and the path's last element.
func (m *layerMerger) writableParentDir(at string) (dir *mergedTreeNode, name string, err error) {
	above, name := path.Split(at)
	way, _, err := Resolve(m.root, above, func(dir *mergedTreeNode, name string) (*mergedTreeNode, string, error) {
		if n := dir.children[name]; n != nil {
			return n, n.Target, nil
		}
		return &mergedTreeNode{}, "", nil
	})
	if err != nil {
		return nil, "", err
	}
	if all := append(slices.Clip(way), name); len(strings.Join(all, "/")) > maxPathBytes ||
		slices.ContainsFunc(all, func(name string) bool { return len(strings.TrimPrefix(name, whiteoutPrefix)) > maxFileNameBytes }) {
		return nil, "", errLongPath
	}
	m.root = m.copyDirOnWrite(m.root)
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
		dir.children[part] = m.copyDirOnWrite(next)
		dir = dir.children[part]
	}
	return dir, name, nil
}

// appendDirDiff appends to out the changes that turn the directory before into after. first maps each file to its first path, to detect hard links.
func (m *layerMerger) appendDirDiff(out Diff, dir string, before, after map[string]*mergedTreeNode, first map[*Change]string) Diff {
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	names = slices.DeleteFunc(names, func(name string) bool { return before[name] == after[name] })
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		at, n := path.Join(dir, name), after[name]
		switch {
		case n == nil:
			out = append(out, Change{Path: at, Kind: Absent})
		case n.Kind == File && first[n.Change] != "":
			out = append(out, Change{Path: at, Kind: HardLink, Target: first[n.Change]})
		default:
			c := *n.Change
			c.Path, first[n.Change] = at, at
			m.bytes += c.Size
			if out = append(out, c); n.Kind == Directory {
				out = m.appendDirDiff(out, at, before[name].childrenOrNil(), n.children, first)
			}
		}
	}
	return out
}

func (n *mergedTreeNode) childrenOrNil() map[string]*mergedTreeNode {
	if n == nil {
		return nil
	}
	return n.children
}

// Resolve resolves a path inside a root directory, as a chrooted process would. It returns the symlink-free path elements and the final file. The
// callback step looks a name up in a directory; for a symlink it returns the target.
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
		if links++; links > maxSymlinksFollowed {
			return nil, end, syscall.ELOOP
		}
		if rest = append(strings.Split(target, "/"), rest...); path.IsAbs(target) {
			way = nil
		}
	}
	return way, nodes[len(way)], nil
}
