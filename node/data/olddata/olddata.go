// Package olddata saves a stopped copy of a service's data that may be damaged, before that copy is replaced or deleted.
package olddata

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// Store is the part of data.Store that takes snapshots.
type Store interface {
	Dump(context.Context, *state.State, data.Target, data.Users) (data.Dumped, error)
	DumpUnhurried(context.Context, *state.State, data.Target) (data.Dumped, error)
	DumpRaw(context.Context, *state.State, data.Target, func(activate.Instance) (activate.Payload, error)) (data.Dumped, error)
}

// Saver saves the old data of one node.
type Saver struct {
	Store Store
	Node  string // this node's name
	Emit  func(kind string, r state.InstanceSpec, format string, args ...any)
}

// Occasion describes the circumstances in which old data is saved.
type Occasion int

const (
	// Awaited means that a service or a user is waiting for the save. The snapshot may use the disk space reserved for services.
	Awaited Occasion = iota
	// InBackground means that nothing is waiting for the save.
	InBackground
	// Detached is like InBackground, for data from a mirror's former disk. No program can run on that data, but it may still be marked as in use, so
	// its module's Stop is called first. If Stop fails, the files are saved as they are.
	Detached
)

// Save puts a stopped copy into the store.
//
//   - A copy that its module can dump gives an ordinary snapshot.
//   - If its files are damaged, they are saved as far as they can be read. That snapshot is a stray, and Dumped.Damage says why.
//   - If nothing is left of the copy, there is no snapshot and no error.
//   - A damaged database has no files of its own. It gives an error for which IsDamage is true.
//   - Any other failure, such as a full disk, is returned. The caller must then keep the copy.
func (v Saver) Save(ctx context.Context, s *state.State, t data.Target, occasion Occasion) (data.Dumped, error) {
	d, failure := v.dump(ctx, s, t, occasion)
	if failure == nil || ctx.Err() != nil || !IsDamage(failure) && !directory.IsUnreadable(failure) {
		return d, failure
	}
	isLost := errors.As(failure, new(*activate.LostError))
	files, err := rawFilesAfterFailedDump(ctx, t, failure, occasion)
	switch {
	case (isLost || hasMissingFiles(t)) && (err != nil || isEmptyDir(files.Dir)):
		return data.Dumped{}, nil
	case errors.Is(err, errNoFiles):
		return d, failure
	case err != nil:
		return d, errors.Join(failure, err)
	}
	if d, err = v.Store.DumpRaw(ctx, s, t, func(activate.Instance) (activate.Payload, error) { return files, nil }); err != nil {
		return d, fmt.Errorf("the raw files of the old data cannot be saved (%v): %w", failure.Error(), err) // do not wrap failure, or the caller would take the error for damage and discard the old data
	}
	if len(d.Left) > 0 {
		v.Emit(api.EventLeftOut, t.Spec, "the service's damaged data on %s was saved without %.500s", v.Node, strings.Join(d.Left, ", "))
	}
	d.Snapshot.Stray = true
	d.Damage = fmt.Sprintf(", as it was found (%.200v)", failure)
	return d, nil
}

func (v Saver) dump(ctx context.Context, s *state.State, t data.Target, occasion Occasion) (data.Dumped, error) {
	if occasion == Detached {
		if err := t.Module.Stop(ctx, t.Instance); err != nil {
			return data.Dumped{}, data.DumpError{Err: err}
		}
	}
	if occasion == Awaited {
		return v.Store.Dump(ctx, s, t, data.Ended)
	}
	return v.Store.DumpUnhurried(ctx, s, t)
}

// IsDamage reports whether a dump may have failed because the data is damaged, rather than from a cancellation or a full disk.
func IsDamage(err error) bool {
	return errors.As(err, new(data.DumpError)) && !errors.Is(err, context.Canceled) && !disk.IsFull(err) &&
		!strings.Contains(strings.ToLower(err.Error()), syscall.ENOSPC.Error()) // a database server reports its full disk only as text
}

var errNoFiles = errors.New("the old data has no files that could be saved instead of a dump")

// rawFilesAfterFailedDump returns the directory to save file by file, after the normal dump of the data has failed.
func rawFilesAfterFailedDump(ctx context.Context, t data.Target, failure error, occasion Occasion) (activate.Payload, error) {
	in := t.Instance
	module, validates := t.Module.(activate.FileState)
	_, replicates := t.Module.(activate.Replicator)
	switch {
	case validates:
		p, err := module.Raw(in)
		if err != nil && occasion == Detached {
			p.Dir, _, _ = statedir.Place(in.StateDir).Find()
			if err = nil; p.Dir == "" {
				p.Dir = in.StateDir
			}
		}
		p.Ownership = types.HasPlainFiles(in.Type)
		return p, err
	case !directory.IsUnreadable(failure) && occasion != Detached: // the other module types do not validate their data, so a program may still be using the files
	case replicates:
		return t.Module.Dump(ctx, in, "", true)
	case types.Runs(in.Type):
		return activate.Payload{Dir: in.StateDir, Ownership: true}, nil
	}
	return activate.Payload{}, errNoFiles
}

// hasMissingFiles reports whether the module finds required files missing. The rest may still matter: a Git repository without HEAD has all commits.
func hasMissingFiles(t data.Target) bool {
	module, validates := t.Module.(activate.FileState)
	if !validates {
		return false
	}
	missing, err := module.Missing(t.Instance)
	return err == nil && missing != ""
}

func isEmptyDir(dir string) bool {
	rest, err := os.ReadDir(dir)
	return len(rest) == 0 && (err == nil || os.IsNotExist(err))
}
