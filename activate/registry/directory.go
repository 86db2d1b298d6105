package registry

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Directory is the common part of the modules whose state is a directory: its marks and its statedir.Place.
type Directory struct{ *Registry }

// Present reports whether there is a state, of whatever contents.
func (d Directory) Present(in activate.Instance) (bool, error) {
	dir, _, err := statedir.Place(in.StateDir).Find()
	return dir != "", err
}

// Observe returns the active instances whose states are live. After an interrupted Stop, the caller must start or stop the state again.
func (d Directory) Observe(ctx context.Context) ([]activate.Running, error) {
	ctx, cancel := context.WithTimeout(ctx, mirrorPatience)
	defer cancel()
	return d.Running(func(e Entry) (bool, error) {
		place := statedir.Place(e.StateDir)
		if strings.Contains(e.StateDir, types.MirroredStates) {
			return isLiveOnMirror(ctx, place), nil
		}
		_, live, err := place.Find()
		return live, err
	})
}

const mirrorPatience = 500 * time.Millisecond

// mirrorLooks has a *wait.Coalesced[bool] for each place, so that a held disk costs it only one thread.
var mirrorLooks sync.Map

// isLiveOnMirror keeps one disk from holding up or failing the observation of all states. A state on a disk that does not answer
// counts as live; one on a disk that is away or shut down does not.
func isLiveOnMirror(ctx context.Context, place statedir.Place) bool {
	looks, _ := mirrorLooks.LoadOrStore(place, new(wait.Coalesced[bool]))
	live, unanswered := looks.(*wait.Coalesced[bool]).Join(ctx, func() (bool, error) {
		_, live, _ := place.Find()
		return live, nil
	})
	return live || unanswered != nil
}

// Make replaces the state with the directory that fill creates. It stays marked as garbage until Open. If shared is
// set, all its files are given to the instance's user and group.
func (d Directory) Make(in activate.Instance, shared bool, fill func(dir string) error) error {
	return d.replace(in, shared, fill, func(string) error { return nil })
}

// Load is like Make, for a payload. The new directory replaces the state only if the facts that look finds in it equal the payload's.
func (d Directory) Load(in activate.Instance, p activate.Payload, shared bool, fill func(dir string) error, look func(dir string) (map[string]string, error)) error {
	err := d.replace(in, shared, fill, func(dir string) error {
		got, err := look(dir)
		if err != nil {
			return err
		}
		return activate.CompareFacts(p.Facts, got)
	})
	if err != nil {
		return fmt.Errorf("load %q: %w", in.Service, err)
	}
	return nil
}

func (d Directory) replace(in activate.Instance, shared bool, fill, check func(dir string) error) error {
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	if err := d.Made(in); err != nil {
		return err
	}
	return statedir.Place(in.StateDir).Make(func(dir string) error {
		if err := fill(dir); err != nil {
			return err
		}
		if shared {
			if err := statedir.Give(dir, owner); err != nil {
				return err
			}
		}
		return check(dir)
	})
}

// Open makes the state reachable. It writes the mark first, so that a reachable state always has one.
func (d Directory) Open(in activate.Instance) error {
	if err := d.Activate(in); err != nil {
		return err
	}
	return statedir.Place(in.StateDir).Open()
}

// Stop makes the state unreachable, and waits for the spec's grace time until no process has files of it open. Those
// processes could still write. With in.Stays that does no harm, so Stop does not wait.
func (d Directory) Stop(ctx context.Context, in activate.Instance) error {
	if own, err := d.Owns(in); err != nil || !own {
		return err
	}
	patience := in.Spec.StopGrace()
	if in.Stays {
		patience = 0
	}
	if err := statedir.Place(in.StateDir).Close(ctx, patience); err != nil && !(in.Stays && errors.As(err, new(*statedir.InUseError))) {
		return fmt.Errorf("stop %q: %w", in.Service, err)
	}
	return d.Deactivate(in)
}

// MakeAbsent calls Make, with shared set, if there is no state.
func (d Directory) MakeAbsent(in activate.Instance, fill func(dir string) error) error {
	if there, err := d.Present(in); err != nil || there {
		return err
	}
	return d.Make(in, true, fill)
}

// Source returns the state's directory for a dump.
func (d Directory) Source(in activate.Instance, final bool) (string, error) {
	dir, live, err := statedir.Place(in.StateDir).Find()
	if err != nil {
		return "", err
	}
	if dir == "" || final && live {
		return "", errors.New("cannot take the snapshot: either the service's data is missing, or this snapshot requires a stopped service and the service is still running")
	}
	return dir, nil
}

// Missing returns the path of the state if it is missing, or "".
func (d Directory) Missing(in activate.Instance) (string, error) { return d.MissingFile(in, "") }

// MissingFile is like Missing, but also requires a file of this name in the state.
func (d Directory) MissingFile(in activate.Instance, name string) (string, error) {
	p := statedir.Place(in.StateDir)
	dir, _, err := p.Find()
	if err != nil || dir == "" {
		return p.Live(), err
	}
	path := filepath.Join(dir, name)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return path, nil
	}
	return "", nil
}

// Raw returns the directory of a stopped state as a payload, without copying or verifying it.
func (d Directory) Raw(in activate.Instance) (activate.Payload, error) {
	dir, err := d.Source(in, true)
	return activate.Payload{Dir: dir}, err
}

// CopyOut dumps the state into dir. It gives dir to the state's owner, and calls copy with the state's directory; copy returns the facts.
func (d Directory) CopyOut(in activate.Instance, dir string, final bool, copy func(from string) (map[string]string, error)) (activate.Payload, error) {
	from, err := d.Source(in, final)
	var facts map[string]string
	if err == nil {
		err = statedir.Lend(dir, from)
	}
	if err == nil {
		facts, err = copy(from)
	}
	if err != nil {
		return activate.Payload{}, fmt.Errorf("dump %q: %w", in.Service, err)
	}
	return activate.Payload{Dir: dir, Facts: facts}, nil
}

// Compare compares what look finds in the state's directory with the facts of a payload.
func (d Directory) Compare(in activate.Instance, p activate.Payload, look func(dir string, live bool) (map[string]string, error)) error {
	dir, live, err := statedir.Place(in.StateDir).Find()
	if err != nil {
		return err
	}
	got, err := look(dir, live)
	if err != nil {
		return fmt.Errorf("verify %q: %w", in.Service, err)
	}
	return activate.CompareFacts(p.Facts, got)
}

// Delete removes the state, if it is garbage.
func (d Directory) Delete(_ context.Context, in activate.Instance) error {
	there, err := d.Present(in)
	if err != nil {
		return err
	}
	if there {
		if err := d.Deletable(in); err != nil {
			return err
		}
	}
	if err := statedir.Place(in.StateDir).Delete(); err != nil {
		return err
	}
	return d.Deleted(in)
}

// PackageFiles returns the sorted files of the package's root whose names end in suffix. It fails if one is larger than
// max bytes or is not a regular file.
func PackageFiles(in activate.Instance, suffix string, max int64) ([]string, error) {
	return filesIn(in, ".", suffix, max)
}

func filesIn(in activate.Instance, sub, suffix string, max int64) ([]string, error) {
	if in.Package == "" {
		return nil, nil
	}
	dir := filepath.Join(in.Package, sub)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read package: %w", err)
	}
	var all []string
	for _, e := range entries { // sorted by name
		if !strings.HasSuffix(e.Name(), suffix) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		fi, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if fi.Mode()&fs.ModeType != 0 || fi.Size() > max {
			return nil, fmt.Errorf("read %q: not a file of at most %d bytes", path, max)
		}
		all = append(all, path)
	}
	return all, nil
}
