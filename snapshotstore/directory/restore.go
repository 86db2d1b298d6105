package directory

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// RestoreOptions configure Restore.
type RestoreOptions struct {
	// Warm builds a warm copy beside dest and leaves dest untouched. The next Restore to the same dest writes only the
	// differences from that copy.
	Warm bool
	// Discard removes the old dest instead of keeping it.
	Discard bool
	// InPlace, unless it is nil, says that dest is a host path, which is changed directly: see inplace.go. A directory must exist. After an error or
	// a crash dest is a mixture of both states, until a later Restore of any snapshot succeeds.
	InPlace *InPlace
}

// RestoreInfo describes the result of Restore.
type RestoreInfo struct {
	tree.Totals
	Written  uint64 // bytes
	Reused   uint64 // files that a warm copy had already
	Previous string // where the old dest is kept, "" if there was none
}

// Restore makes dest identical to the snapshot. Entries that are not in the snapshot disappear from dest.
//
// The new directory is built beside dest, synced, and swapped with dest atomically. So a crash leaves either the
// complete old directory or the complete new one. The old one is kept as ".NAME.previous-N", unless opts.Discard is set.
//
// If the process is root, entries get the owners in the snapshot; otherwise they belong to the process. Holes stay holes, and
// whole pages of zeros become holes. After a crash or a cancellation, call Restore again: it reuses the work done.
func (w *Writer) Restore(ctx context.Context, root tree.ID, dest string, opts RestoreOptions) (RestoreInfo, error) {
	info, err := w.restore(ctx, root, dest, opts)
	if err != nil {
		return RestoreInfo{}, fmt.Errorf("restore snapshot to %q: %w", dest, err)
	}
	return info, nil
}

func (w *Writer) restore(ctx context.Context, root tree.ID, dest string, opts RestoreOptions) (RestoreInfo, error) {
	if opts.InPlace != nil {
		return w.restoreInPlace(ctx, root, dest, *opts.InPlace)
	}
	key, err := w.Key(root)
	if err != nil {
		return RestoreInfo{}, err
	}
	top, err := w.Trees.Root(root, tree.Snapshot)
	if err != nil {
		return RestoreInfo{}, err
	}
	t, err := w.open(dest)
	if err != nil {
		return RestoreInfo{}, err
	}
	defer t.close()
	if err := t.endSwap(); err != nil {
		return RestoreInfo{}, err
	}
	if st, err := t.parent.Lstat(t.name); err == nil && !st.IsDir() {
		return RestoreInfo{}, fmt.Errorf("the path to restore into is not a directory: %w", ErrExists)
	}
	x := w.writing(tree.Snapshot)
	x.key = key
	if err := w.warm(ctx, t, top, x, opts.Warm); err != nil {
		return RestoreInfo{}, err
	}
	info := RestoreInfo{Totals: top.Dir.Totals, Written: x.written.Load(), Reused: x.reused.Load()}
	if !opts.Warm {
		info.Previous, err = t.swap(opts.Discard)
	}
	return info, err
}

// warm updates the warm copy to the snapshot and syncs it. If stays is set, it also writes a scan cache for the copy.
func (w *Writer) warm(ctx context.Context, t *target, top *tree.Entry, x *writing, stays bool) error {
	cache := w.Cache(t.dest, x.key)
	defer cache.Close()
	// The cache must go before anything that it describes changes.
	if err := cache.Remove(); err != nil {
		return err
	}
	x.known = cache.Root()
	if stays {
		x.next = cache.Replace(w.Now().UnixNano())
		defer x.next.Drop()
	}
	cached, err := x.run(ctx, t.parent, t.warm(), top)
	if err != nil {
		if x.fresh && ctx.Err() == nil { // the partial copy may have filled the disk
			err = errors.Join(err, removeAll(t.parent, t.warm()))
		}
		return err
	}
	if stays {
		if err := x.next.Commit(cached); err != nil {
			w.Log.Warn("cannot write the scan cache for data that was unpacked ahead of a move", "dest", t.dest, "error", err)
		}
	}
	return nil
}

// swap puts the warm copy in the place of dest. While both are there, the other directory's name contains the inode of
// the new one. After a crash endSwap uses it to tell them apart.
func (t *target) swap(discard bool) (previous string, err error) {
	if _, err := t.parent.Lstat(t.name); errors.Is(err, fs.ErrNotExist) {
		if err := t.parent.Rename(t.warm(), t.name); err != nil {
			return "", err
		}
		return "", syncRoot(t.parent)
	}
	dir, err := t.parent.Open(".")
	if err != nil {
		return "", err
	}
	defer dir.Close()
	st, err := statAt(dir, t.warm())
	if err != nil {
		return "", err
	}
	other := t.swapPrefix() + strconv.FormatUint(st.ino, 10)
	if err := t.parent.Rename(t.warm(), other); err != nil {
		return "", err
	}
	if err := exchangeAt(dir, other, t.name); err != nil {
		return "", errors.Join(err, t.parent.Rename(other, t.warm()))
	}
	if err := dir.Sync(); err != nil {
		return "", err
	}
	if discard {
		return "", removeAll(t.parent, other)
	}
	if previous, err = t.keep(other); err == nil {
		err = dir.Sync()
	}
	return filepath.Join(filepath.Dir(t.dest), previous), err
}

// endSwap cleans up after a swap that a crash interrupted.
func (t *target) endSwap() error {
	dir, err := t.parent.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	others, err := t.siblings(t.swapPrefix())
	if err != nil {
		return err
	}
	for _, other := range others {
		st, err := statAt(dir, other)
		if err != nil {
			return err
		}
		if other == t.swapPrefix()+strconv.FormatUint(st.ino, 10) { // the new one, not swapped yet
			err = removeAll(t.parent, other)
		} else {
			_, err = t.keep(other)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// siblings lists the names beside dest that consist of prefix and a number.
func (t *target) siblings(prefix string) ([]string, error) {
	all, err := names(t.parent)
	all = slices.DeleteFunc(all, func(name string) bool {
		_, nerr := strconv.ParseUint(strings.TrimPrefix(name, prefix), 10, 64)
		return !strings.HasPrefix(name, prefix) || nerr != nil
	})
	slices.Sort(all)
	return all, err
}

// keep renames an old dest to the next free ".NAME.previous-N".
func (t *target) keep(old string) (string, error) {
	kept, err := t.siblings(t.previousPrefix())
	if err != nil {
		return "", err
	}
	last := 0
	for _, name := range kept {
		n, _ := strconv.Atoi(strings.TrimPrefix(name, t.previousPrefix()))
		last = max(last, n)
	}
	name := t.previousPrefix() + strconv.Itoa(last+1)
	return name, t.parent.Rename(old, name)
}
