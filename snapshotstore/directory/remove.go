package directory

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// removal deletes an entry with all below it. It follows no symlink, and leaves mounts and the directories above them.
type removal struct {
	ctx    context.Context
	place  *place                         // unless it is nil, what its snapshots leave out stays too
	counts bool                           // nothing is deleted
	note   func(rel string, st *fileStat) // unless it is nil, it gets each entry that is not a directory
}

// remove reports whether the entry is gone.
func (r *removal) remove(dir *os.File, name, rel string) (gone bool, err error) {
	if err := r.ctx.Err(); err != nil {
		return false, err
	}
	st, err := statAt(dir, name)
	if err != nil {
		return true, ignoreNotExist(err)
	}
	if st.isMount || r.place.isUnsaved(dir, name, rel, &st) {
		return false, nil
	}
	if err := st.checkUnprotected(); err != nil {
		return false, tree.At(rel, err)
	}
	flags := 0
	if st.kind == tree.Dir {
		if gone, err := r.empty(dir, name, rel, &st); err != nil || !gone {
			return false, err
		}
		flags = unix.AT_REMOVEDIR
	} else if r.note != nil {
		r.note(rel, &st)
	}
	if r.counts {
		return true, nil
	}
	return true, ignoreNotExist(unlinkAt(dir, name, flags))
}

func (r *removal) empty(parent *os.File, name, rel string, st *fileStat) (isEmpty bool, err error) {
	if st.mode&0o700 != 0o700 && !r.counts && os.Geteuid() != 0 {
		if err := chmodAt(parent, name, tree.Dir, 0o700); err != nil {
			return false, err
		}
	}
	dir, err := openDirAt(parent, name)
	if err != nil {
		return true, ignoreNotExist(err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return true, ignoreNotExist(err)
	}
	isEmpty = true
	for _, name := range names {
		gone, err := r.remove(dir, name, tree.Join(rel, name))
		if err != nil {
			return false, err
		}
		isEmpty = isEmpty && gone
	}
	return isEmpty, nil
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
