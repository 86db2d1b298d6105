package nix

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/nix/storepath"
	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// caseHackSuffix begins what Nix on macOS appends to a name that differs from another only in case.
const caseHackSuffix = "~nix~case~hack~"

// dir is a directory of the store, as a package has it.
type dir struct {
	store   Store
	at      string
	entries map[string]string // paths in the store, by name in the package
	follows bool              // symlinks are replaced by their targets
}

// Files returns a package with the files at p, and with copies in place of links.
func (s Store) Files(p string) (upload.Dir, error) { return s.top(p, true) }

// Closure returns a package that has the requisites below storepath.InPackage, and a link to each entry of p.
// The objects of a store path do not depend on the package, so a node gets them once.
func (s Store) Closure(p string, requisites []string) (upload.Dir, error) {
	top, err := s.top(p, false)
	if err != nil {
		return nil, err
	}
	all := dir{store: s, at: storepath.Dir, entries: map[string]string{}}
	for _, entry := range requisites {
		all.entries[entry] = path.Join(storepath.Dir, entry)
	}
	top.entries[storepath.InPackage] = top.at
	return closure{top, all}, nil
}

// top opens p. A single file is presented as a directory that has it.
func (s Store) top(p string, follows bool) (dir, error) {
	at, err := s.resolve(p)
	if err != nil {
		return dir{}, err
	}
	if info, err := os.Stat(s.file(at)); err == nil && !info.IsDir() {
		name := path.Base(p)
		if path.Dir(p) == storepath.Dir {
			name = storepath.Name(p)
		}
		return dir{s, at, map[string]string{name: at}, follows}, nil
	}
	return s.list(at, follows)
}

func (s Store) list(at string, follows bool) (dir, error) {
	d := dir{s, at, map[string]string{}, follows}
	entries, err := os.ReadDir(s.file(at))
	if err != nil {
		return d, err
	}
	for _, e := range entries {
		name, _, _ := strings.Cut(e.Name(), caseHackSuffix)
		if d.entries[name] = path.Join(at, e.Name()); follows && e.Type() == fs.ModeSymlink {
			if d.entries[name], err = s.resolve(d.entries[name]); err != nil {
				return d, err
			}
		}
	}
	return d, nil
}

func (d dir) Names(string) ([]string, error)    { return slices.Collect(maps.Keys(d.entries)), nil }
func (d dir) Open(name string) (fs.File, error) { return os.Open(d.store.file(d.entries[name])) }
func (d dir) OpenDir(name string) (upload.Dir, error) {
	return d.store.list(d.entries[name], d.follows)
}
func (d dir) Close() error { return nil }

func (d dir) Lstat(name string) (fs.FileInfo, error) {
	if name == "." {
		return syntheticFileInfo(fs.ModeDir), nil
	}
	return os.Lstat(d.store.file(d.entries[name]))
}

// Readlink returns a relative target that leads to the same file.
func (d dir) Readlink(name string) (string, error) {
	target, err := os.Readlink(d.store.file(d.entries[name]))
	depth := strings.Count(strings.TrimPrefix(d.at, storepath.Dir), "/")
	if err != nil || tree.CheckTarget(target, depth) == nil {
		return target, err
	}
	if !path.IsAbs(target) {
		target = d.at + "/" + target
	}
	if strings.Contains(target, "/..") { // it may follow a link
		if real, err := d.store.resolve(target); err == nil {
			target = real
		}
	}
	rest, inStore := strings.CutPrefix(path.Clean(target), storepath.Dir+"/")
	if !inStore {
		rest = storepath.RootLink + rest
	}
	return strings.Repeat("../", depth) + rest, nil
}

// closure is the top directory of a package with a closure.
type closure struct {
	dir
	all dir
}

func (c closure) OpenDir(string) (upload.Dir, error) { return c.all, nil }

func (c closure) Lstat(name string) (fs.FileInfo, error) {
	if name == "." || name == storepath.InPackage {
		return syntheticFileInfo(fs.ModeDir), nil
	}
	return syntheticFileInfo(fs.ModeSymlink), nil
}

func (c closure) Readlink(name string) (string, error) {
	target, _, _ := strings.Cut(c.entries[name], caseHackSuffix)
	return storepath.InPackage + strings.TrimPrefix(target, storepath.Dir), nil
}

// syntheticFileInfo describes an entry by its type alone. Its time is constant, so a build that adds to the Nix store does not disturb a scan.
type syntheticFileInfo fs.FileMode

func (syntheticFileInfo) Name() string        { return "" }
func (syntheticFileInfo) Size() int64         { return 0 }
func (m syntheticFileInfo) Mode() fs.FileMode { return fs.FileMode(m) }
func (syntheticFileInfo) ModTime() time.Time  { return time.Time{} }
func (m syntheticFileInfo) IsDir() bool       { return m.Mode().IsDir() }
func (syntheticFileInfo) Sys() any            { return nil }
