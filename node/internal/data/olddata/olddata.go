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
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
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
	Node  string // its name
	Emit  func(kind string, r state.InstanceSpec, format string, args ...any)
}

// Occasion says why a copy is saved.
type Occasion int

const (
	// Awaited is for a service or a person that waits. The snapshot may use the services' part of the disk.
	Awaited Occasion = iota
	// InBackground is for a copy that nothing waits for.
	InBackground
	// Detached is InBackground for a copy from a mirror's former disk. No program can run on it, but it may still be
	// marked as in use, so it is stopped first. If that fails, its files are saved as they are.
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
	if failure == nil || ctx.Err() != nil || !IsDamage(failure) && !data.IsUnreadable(failure) {
		return d, failure
	}
	isLost := errors.As(failure, new(*activate.LostError))
	files, err := rawFiles(ctx, t, failure, occasion)
	switch {
	case (isLost || isMissing(t)) && (err != nil || isEmpty(files.Dir)):
		return data.Dumped{}, nil
	case errors.Is(err, errNoFiles):
		return d, failure
	case err != nil:
		return d, errors.Join(failure, err)
	}
	if d, err = v.Store.DumpRaw(ctx, s, t, func(activate.Instance) (activate.Payload, error) { return files, nil }); err != nil {
		return d, fmt.Errorf("the raw files of the old data cannot be saved (%v): %w", failure.Error(), err) // not wrapped: the damage is no reason to give the copy up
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

// IsDamage reports whether a dump may have failed because of the data themselves.
func IsDamage(err error) bool {
	return errors.As(err, new(data.DumpError)) && !errors.Is(err, context.Canceled) && !disk.IsFull(err) &&
		!strings.Contains(strings.ToLower(err.Error()), syscall.ENOSPC.Error()) // a server's disk
}

var errNoFiles = errors.New("the old data has no files that could be saved instead of a dump")

// rawFiles returns the directory of a copy whose dump has failed.
func rawFiles(ctx context.Context, t data.Target, failure error, occasion Occasion) (activate.Payload, error) {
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
	case !data.IsUnreadable(failure) && occasion != Detached: // other modules check no content, so a program may still use the files
	case replicates:
		return t.Module.Dump(ctx, in, "", true)
	case types.Runs(in.Type):
		return activate.Payload{Dir: in.StateDir, Ownership: true}, nil
	}
	return activate.Payload{}, errNoFiles
}

// isMissing reports whether a module misses a part of its files. A repository without its HEAD still has all commits.
func isMissing(t data.Target) bool {
	module, validates := t.Module.(activate.FileState)
	if !validates {
		return false
	}
	missing, err := module.Missing(t.Instance)
	return err == nil && missing != ""
}

func isEmpty(dir string) bool {
	rest, err := os.ReadDir(dir)
	return len(rest) == 0 && (err == nil || os.IsNotExist(err))
}
