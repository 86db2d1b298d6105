package directory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// ErrExists means that the destination exists and is not the requested tree.
var ErrExists = errors.New("the destination already exists, with different content")

// Materialise unpacks a package as the directory dest. Files have mode 0444 or 0555, directories 0555.
//
// dest appears atomically, after everything is on disk. A marker file beside it, ".NAME.complete", names the tree. If dest exists
// with this tree's marker, Materialise does nothing; any other existing dest gives ErrExists. After a crash, call it again.
func (w *Writer) Materialise(ctx context.Context, root tree.ID, dest string) error {
	t, err := w.open(dest)
	if err == nil {
		defer t.close()
		var done bool
		if done, err = t.isPackage(root); err == nil && !done {
			err = w.build(ctx, t, root)
		}
	}
	if err != nil {
		return fmt.Errorf("materialise %q: %w", dest, err)
	}
	return nil
}

// Remove removes a directory that Materialise created, and its marker. It returns ErrExists for a directory without a
// marker, and nil for a missing one.
func (w *Writer) Remove(dest string) error {
	t, err := w.open(dest)
	if err == nil {
		defer t.close()
		err = t.remove()
	}
	if err != nil {
		return fmt.Errorf("remove package %q: %w", dest, err)
	}
	return nil
}

// RemoveUnfinished removes the leftovers of interrupted calls of Materialise and Remove from a directory. Call it
// before the first call of either.
func RemoveUnfinished(parent string) error {
	root, err := os.OpenRoot(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	return removeMatching(root, func(name string) bool {
		return strings.HasPrefix(name, ".") && strings.HasSuffix(name, unfinished)
	})
}

// isPackage reports whether the destination is the package already.
func (t *target) isPackage(root tree.ID) (bool, error) {
	info, err := t.parent.Lstat(t.name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	mark, err := t.parent.ReadFile(t.marker())
	if err != nil || string(mark) != markerText(root) || !info.IsDir() {
		return false, fmt.Errorf("something other than this package is at the path where it is to be unpacked: %w", ErrExists)
	}
	return true, nil
}

func markerText(root tree.ID) string { return "isonomia tree " + root.String() + "\n" }

// build writes the package beside the destination and renames it.
func (w *Writer) build(ctx context.Context, t *target, root tree.ID) error {
	if err := t.clean(); err != nil {
		return err
	}
	top, err := w.Trees.Root(root, tree.Package)
	if err == nil {
		_, err = w.writing(tree.Package).run(ctx, t.parent, t.temp(), top)
	}
	if err == nil {
		err = t.mark(root)
	}
	if err == nil {
		err = t.parent.Rename(t.temp(), t.name)
	}
	if err != nil {
		return errors.Join(err, t.clean())
	}
	return syncRoot(t.parent)
}

// clean removes what an earlier try left.
func (t *target) clean() error {
	mark := t.marker() + unfinished
	return removeMatching(t.parent, func(name string) bool { return name == t.temp() || name == mark })
}

// mark writes the marker, before the directory gets its final name. So a directory without a marker was not created by
// Materialise. A marker without a directory is ignored.
func (t *target) mark(root tree.ID) error {
	temp := t.marker() + unfinished
	f, err := t.parent.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(markerText(root))
	if err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	return t.parent.Rename(temp, t.marker())
}

// remove renames the directory away atomically, then deletes it.
func (t *target) remove() error {
	if err := t.clean(); err != nil {
		return err
	}
	if _, err := t.parent.Lstat(t.name); err == nil {
		if _, err := t.parent.Lstat(t.marker()); err != nil {
			return ErrExists
		}
		if err := t.parent.Rename(t.name, t.temp()); err != nil {
			return err
		}
		if err := syncRoot(t.parent); err != nil {
			return err
		}
	}
	if err := t.parent.Remove(t.marker()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return t.clean()
}
