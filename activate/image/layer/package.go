package layer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Package writes the snapshot store objects of an image's package, from its image.ConfigFile and its layers' file trees, keyed by digest.
func Package(config io.Reader, layers map[string]tree.Ref, emit tree.Emit) (tree.ID, error) {
	objects := tree.NewPackage(1, emit)
	named := map[string]tree.Ref{}
	for digest, ref := range layers {
		named[Name(digest)] = ref
	}
	var entries []tree.Entry
	for _, name := range slices.Sorted(maps.Keys(named)) {
		entries = append(entries, tree.Entry{Name: name, Kind: tree.Dir, Mode: tree.ModeDir, Dir: named[name]})
	}
	dir, err := writeDir(objects, entries...)
	out := objects.File()
	defer out.Close()
	for err == nil {
		_, err = out.Add(config, image.MaxConfig)
	}
	if !errors.Is(err, io.EOF) {
		return tree.ID{}, err
	}
	file := tree.Entry{Name: image.ConfigFile, Kind: tree.File, Mode: tree.ModeFile}
	if err := out.Finish(&file); err != nil {
		return tree.ID{}, err
	}
	root, err := writeDir(objects, tree.Entry{Name: Dir, Kind: tree.Dir, Mode: tree.ModeDir, Dir: dir}, file)
	return root.ID, cmp.Or(err, tree.PackageLimits.Check(root.Totals, "."))
}

func writeDir(objects *tree.Writer, entries ...tree.Entry) (tree.Ref, error) {
	dir := objects.Dir()
	for _, e := range entries {
		if err := dir.Add(&e, tree.ID{}); err != nil {
			return tree.Ref{}, err
		}
	}
	ref, _, err := dir.Finish()
	return ref, err
}

// Ref returns a reference to a layer's file tree, whose index and data files total size bytes.
func Ref(id tree.ID, size int64) tree.Ref {
	return tree.Ref{ID: id, Entries: 2, Files: 2, Bytes: uint64(size)}
}

// Find returns the file tree of one image layer within a package in the snapshot store.
func Find(pkg fs.FS, digest string) (tree.ID, error) {
	info, err := fs.Stat(pkg, path.Join(Dir, Name(digest)))
	if err != nil {
		return tree.ID{}, err
	}
	e, ok := info.Sys().(*tree.Entry)
	if !ok || e.Kind != tree.Dir {
		return tree.ID{}, fmt.Errorf("layer %q is not a directory", digest)
	}
	return e.Dir.ID, nil
}

// Read returns the image layers of a package in the snapshot store.
func Read(pkg fs.FS, digests []string) ([]Layer, error) {
	if len(digests) == 0 {
		return nil, errors.New("the image has no layers")
	}
	var all []Layer
	room := MaxIndex
	for _, digest := range digests {
		id, err := Find(pkg, digest)
		if err != nil {
			return nil, err
		}
		dir := path.Join(Dir, Name(digest))
		// Refuse symlinks, which would lead to content that the layer's ID (its hash) does not cover.
		if files, err := fs.ReadDir(pkg, dir); err != nil || slices.ContainsFunc(files, func(f fs.DirEntry) bool { return !f.Type().IsRegular() }) {
			return nil, cmp.Or(err, fmt.Errorf("layer %q contains entries that are not regular files", digest))
		}
		index, err := ReadFile(pkg, path.Join(dir, IndexFile), room)
		if err != nil {
			return nil, err
		}
		room -= len(index)
		all = append(all, Layer{ID: id.String(), Index: index})
	}
	return all, nil
}

// ReadConfig returns the configuration of the image in a package, whether its layers are flattened or separate.
func ReadConfig(pkg fs.FS) (image.Config, error) {
	raw, err := ReadFile(pkg, image.ConfigFile, image.MaxConfig)
	if err != nil {
		return image.Config{}, err
	}
	return image.Parse(raw)
}

// ReadFile reads a file of at most limit bytes.
func ReadFile(files fs.FS, name string, limit int) ([]byte, error) {
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(raw) > limit {
		return nil, fmt.Errorf("%s has more than %d bytes", name, limit)
	}
	return raw, err
}
