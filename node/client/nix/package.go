package nix

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/storepath"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// caseHackSuffix begins the suffix that Nix on macOS appends to a file name that differs from another name only in case.
const caseHackSuffix = "~nix~case~hack~"

// storeDir is a directory of the Nix store, presented as a directory of an Isonomia package.
type storeDir struct {
	store           Store
	storePath       string
	entries         map[string]string // maps each name in the package's directory to its Nix store path
	followsSymlinks bool              // symlinks are replaced by their targets
}

// Files returns a package with the files at the Nix store path p, in which symlinks are replaced by copies of their targets.
func (s Store) Files(p string) (upload.Dir, error) { return s.openTopDir(p, true) }

// Closure returns a package with p and all its Nix dependencies below storepath.InPackage, and a link to each entry of p. The objects of a store path
// are the same in every package, so a node receives them only once.
func (s Store) Closure(p string, requisites []string) (upload.Dir, error) {
	top, err := s.openTopDir(p, false)
	if err != nil {
		return nil, err
	}
	all := storeDir{store: s, storePath: storepath.Dir, entries: map[string]string{}}
	for _, entry := range requisites {
		all.entries[entry] = path.Join(storepath.Dir, entry)
	}
	top.entries[storepath.InPackage] = top.storePath
	return closureDir{top, all}, nil
}

// openTopDir opens the store path p as a package's top directory. A single file is presented as a directory that contains it.
func (s Store) openTopDir(p string, follows bool) (storeDir, error) {
	at, err := s.resolveSymlinks(p)
	if err != nil {
		return storeDir{}, err
	}
	if info, err := os.Stat(s.localPath(at)); err == nil && !info.IsDir() {
		name := path.Base(p)
		if path.Dir(p) == storepath.Dir {
			name = storepath.Name(p)
		}
		return storeDir{s, at, map[string]string{name: at}, follows}, nil
	}
	return s.listDir(at, follows)
}

func (s Store) listDir(at string, follows bool) (storeDir, error) {
	d := storeDir{s, at, map[string]string{}, follows}
	entries, err := os.ReadDir(s.localPath(at))
	if err != nil {
		return d, err
	}
	for _, e := range entries {
		name, _, _ := strings.Cut(e.Name(), caseHackSuffix)
		if d.entries[name] = path.Join(at, e.Name()); follows && e.Type() == fs.ModeSymlink {
			if d.entries[name], err = s.resolveSymlinks(d.entries[name]); err != nil {
				return d, err
			}
		}
	}
	return d, nil
}

func (d storeDir) Names(string) ([]string, error) { return slices.Collect(maps.Keys(d.entries)), nil }
func (d storeDir) Open(name string) (fs.File, error) {
	return os.Open(d.store.localPath(d.entries[name]))
}
func (d storeDir) OpenDir(name string) (upload.Dir, error) {
	return d.store.listDir(d.entries[name], d.followsSymlinks)
}
func (d storeDir) Close() error { return nil }

func (d storeDir) Lstat(name string) (fs.FileInfo, error) {
	if name == "." {
		return syntheticFileInfo(fs.ModeDir), nil
	}
	return os.Lstat(d.store.localPath(d.entries[name]))
}

// Readlink returns a symlink's target as a relative path, because a package cannot contain absolute symlinks.
func (d storeDir) Readlink(name string) (string, error) {
	target, err := os.Readlink(d.store.localPath(d.entries[name]))
	depth := strings.Count(strings.TrimPrefix(d.storePath, storepath.Dir), "/")
	if err != nil || tree.CheckTarget(target, depth) == nil {
		return target, err
	}
	if !path.IsAbs(target) {
		target = d.storePath + "/" + target
	}
	if strings.Contains(target, "/..") { // a ".." in the target may come after a symlink, so resolve the target first
		if real, err := d.store.resolveSymlinks(target); err == nil {
			target = real
		}
	}
	rest, inStore := strings.CutPrefix(path.Clean(target), storepath.Dir+"/")
	if !inStore {
		rest = storepath.RootLink + rest
	}
	return strings.Repeat("../", depth) + rest, nil
}

// closureDir is the top directory of a package that contains a Nix closure (a store path with all its dependencies).
type closureDir struct {
	storeDir
	all storeDir
}

func (c closureDir) OpenDir(string) (upload.Dir, error) { return c.all, nil }

func (c closureDir) Lstat(name string) (fs.FileInfo, error) {
	if name == "." || name == storepath.InPackage {
		return syntheticFileInfo(fs.ModeDir), nil
	}
	return syntheticFileInfo(fs.ModeSymlink), nil
}

func (c closureDir) Readlink(name string) (string, error) {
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
