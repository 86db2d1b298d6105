package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// journalSuffixes name SQLite's journal files. SQLite would apply such a file even to another version of its database.
var journalSuffixes = []string{"-wal", "-shm", "-journal"}

// Salvage lists the files that the snapshot stray has added or changed since base. Of the files below paths, it restores those that the target lacks.
// The target's data must be plain files, and may be in use.
func (d *Store) Salvage(ctx context.Context, s *state.State, t Target, base, stray state.Snapshot, paths []string) ([]api.SalvagedFile, error) {
	defer d.Hold()()
	files, err := d.changedFiles(ctx, s, base, stray)
	if err != nil {
		return nil, err
	}
	for _, chosen := range paths {
		if chosen != "." && !slices.ContainsFunc(files, func(f api.SalvagedFile) bool { return rights.IsWithin(f.Path, chosen) }) {
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("snapshot %d has no files to recover at %q", stray.Generation, chosen),
				Hint: "Nothing was changed. Without a path, this command lists the files."}
		}
	}
	live, err := t.Module.Dump(ctx, t.Instance, "", false)
	if err != nil {
		return nil, err
	}
	root, err := directory.OpenRoot(live.Dir, live.HostPath)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for i := range files {
		files[i].Status = salvageStatusOf(root, files[i]) // judge all files before restoring any: a restored database needs its journal too
	}
	for i := range files {
		f := &files[i]
		if f.Status != api.SalvageMissing || !slices.ContainsFunc(paths, func(chosen string) bool { return chosen == "." || rights.IsWithin(f.Path, chosen) }) {
			continue
		}
		switch err := d.restoreSnapshotFile(ctx, stray, f.Path, root); {
		case errors.Is(err, fs.ErrExist):
			f.Status = api.SalvageTaken
		case err != nil:
			return nil, fmt.Errorf("bring back %q: %w", f.Path, err)
		default:
			f.Status = api.SalvageFetched
		}
	}
	return files, nil
}

func salvageStatusOf(root *os.Root, f api.SalvagedFile) api.SalvageStatus {
	switch found, err := root.Lstat(f.Path); {
	case err == nil && found.Size() == f.Size && found.ModTime().Equal(f.Modified):
		return api.SalvagePresent
	case !errors.Is(err, fs.ErrNotExist):
		return api.SalvageTaken
	}
	for _, suffix := range journalSuffixes {
		if _, err := root.Lstat(strings.TrimSuffix(f.Path, suffix)); err == nil {
			return api.SalvageJournal
		}
	}
	return api.SalvageMissing
}

func (d *Store) changedFiles(ctx context.Context, s *state.State, base, stray state.Snapshot) (files []api.SalvagedFile, _ error) {
	var roots []snapshotstore.ID
	for _, snap := range []state.Snapshot{base, stray} {
		if err := d.Reach(ctx, s, snap); err != nil {
			return nil, fmt.Errorf("snapshot %d of %s: %w", snap.Generation, snap.Service, err)
		}
		root, err := snapshotstore.ParseID(snap.ID)
		if err != nil {
			return nil, err
		}
		roots = append(roots, root)
	}
	err := d.cfg.Objects.DiffState(ctx, roots[0], roots[1], func(c snapshotstore.Change) error {
		if c.New != nil && c.New.Kind != tree.Dir {
			files = append(files, api.SalvagedFile{Path: c.Path, Size: int64(c.New.Size), Modified: time.Unix(c.New.Time.Sec, int64(c.New.Time.Nsec)).UTC()})
		}
		return nil
	})
	return files, err
}

// restoreSnapshotFile copies one file of a snapshot into root, and creates its parent directories.
func (d *Store) restoreSnapshotFile(ctx context.Context, snap state.Snapshot, file string, root *os.Root) error {
	r, w := io.Pipe()
	var exporting sync.WaitGroup
	defer exporting.Wait()
	defer r.Close()
	exporting.Go(func() { w.CloseWithError(d.Export(ctx, snap, file, w)) })
	return filecopy.Add(r, root)
}
