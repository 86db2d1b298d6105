// Package registry records which components are active on this node and which are garbage. Each has a small file, its
// mark, which is written before the change that it describes.
package registry

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

const maxEntry = 1 << 20 // bytes of a file

// Entry is the contents of a component's mark.
type Entry struct {
	ID        string            `json:"id"` // of the instance that was activated last
	Attempt   int               `json:"attempt"`
	Service   string            `json:"service"`
	Container string            `json:"container"`
	Type      string            `json:"type"`
	StateDir  string            `json:"state_dir"`
	Settings  map[string]string `json:"settings,omitempty"` // how to ask its server; may hold a password
	Cluster   string            `json:"cluster,omitempty"`
	System    string            `json:"system,omitempty"`
	Started   time.Time         `json:"started"`
	Boot      time.Duration     `json:"boot"` // CLOCK_BOOTTIME when it was activated

	CarrierSockets string `json:"carrier_sockets,omitempty"` // see activate.Instance
	HostPath       string `json:"host_path,omitempty"`
}

// Registry is the marks of one module. Its Watch implements that of a module that starts no processes.
type Registry struct {
	dir string

	mu      sync.Mutex
	changed chan struct{} // closed at the next change; guarded by mu

	fill func(system string, settings map[string]string) map[string]string // see FillSettings
}

// FillSettings sets the function that fills secrets into the settings of a mark, which are stored with placeholders.
// Call it before any other method.
func (l *Registry) FillSettings(fill func(system string, settings map[string]string) map[string]string) {
	l.fill = fill
}

// Open returns the registry in dir, which need not exist.
func Open(dir string) *Registry { return &Registry{dir: dir, changed: make(chan struct{})} }

// key returns the name of the component's file. StateDir tells apart components of the same name in two systems.
// A database that moves into a carrier on the same node has two marks, one for each copy.
func key(in activate.Instance) string {
	sum := sha256.Sum256([]byte(in.Container + "\x00" + in.Service + "\x00" + in.StateDir + in.CarrierSockets))
	return in.LogName() + "-" + hex.EncodeToString(sum[:6]) + ".json"
}

func (l *Registry) active(in activate.Instance) string {
	return filepath.Join(l.dir, "activated", key(in))
}
func (l *Registry) garbage(in activate.Instance) string {
	return filepath.Join(l.dir, "garbage", key(in))
}

// Made marks a new state as garbage, until it is started.
func (l *Registry) Made(in activate.Instance) error {
	if _, err := os.Stat(l.active(in)); err == nil {
		return nil
	}
	return l.write(l.garbage(in), in)
}

// Activate marks the component as active, by this instance and attempt.
func (l *Registry) Activate(in activate.Instance) error {
	if e, ok, err := read(l.active(in)); err == nil && ok && e.ID == in.ID && e.Attempt == in.Attempt {
		return l.prepareGarbageMark(in) // a repetition: it did not start again
	}
	if err := l.write(l.active(in), in); err != nil {
		return err
	}
	return l.prepareGarbageMark(in)
}

// prepareGarbageMark gives the active mark its name as a garbage mark too, which counts for nothing while the component is active. So Deactivate
// needs no space. A rename would not do, because XFS refuses it on a full disk if the directory must grow.
func (l *Registry) prepareGarbageMark(in activate.Instance) error {
	if err := os.MkdirAll(filepath.Dir(l.garbage(in)), 0o700); err != nil {
		return err
	}
	if err := l.remove(l.garbage(in)); err != nil {
		return err
	}
	_ = os.Link(l.active(in), l.garbage(in)) // Deactivate has other ways
	return nil
}

// Owns reports whether in may stop the component: no other instance has activated it since.
func (l *Registry) Owns(in activate.Instance) (bool, error) {
	e, ok, err := read(l.active(in))
	return err == nil && (!ok || e.ID == in.ID), err
}

// Deactivate marks an active component as garbage. It does nothing if the component is not active.
func (l *Registry) Deactivate(in activate.Instance) error {
	if _, ok, err := read(l.active(in)); err != nil || !ok {
		return err
	}
	if err := l.write(l.garbage(in), in); err != nil { // a stop must work on a full disk
		if _, missing := os.Lstat(l.garbage(in)); missing != nil && os.Link(l.active(in), l.garbage(in)) != nil {
			return err
		}
		if err := durable.SyncDir(filepath.Dir(l.garbage(in))); err != nil {
			return err
		}
	}
	return l.remove(l.active(in))
}

// Deletable returns a *activate.NotGarbageError unless the component is marked as garbage.
func (l *Registry) Deletable(in activate.Instance) error {
	if _, err := os.Lstat(l.active(in)); err == nil {
		return &activate.NotGarbageError{Service: in.Service, Reason: "the service is still active"}
	}
	if _, err := os.Lstat(l.garbage(in)); errors.Is(err, fs.ErrNotExist) {
		return &activate.NotGarbageError{Service: in.Service, Reason: "Isonomia has no record that the data is unused and may be deleted"}
	} else if err != nil {
		return err
	}
	return nil
}

// Deleted forgets the component.
func (l *Registry) Deleted(in activate.Instance) error { return l.remove(l.garbage(in)) }

// Forget removes both marks of a component whose server keeps track of its state.
func (l *Registry) Forget(in activate.Instance) error {
	return errors.Join(l.remove(l.active(in)), l.Deleted(in))
}

// ForgetIn removes the marks of all states in a directory.
func (l *Registry) ForgetIn(states string) error {
	active, err := l.Active()
	garbage, failed := l.entries("garbage")
	for _, e := range slices.Concat(active, garbage) {
		if filepath.Dir(e.StateDir) == states {
			err = errors.Join(err, l.Forget(e.Instance()))
		}
	}
	return errors.Join(err, failed)
}

// Active returns the active components, in the order of instance ids. A malformed file is an error.
func (l *Registry) Active() ([]Entry, error) { return l.entries("activated") }

// Activated implements activate.Lister.
func (l *Registry) Activated() ([]activate.Instance, error) {
	list, err := l.Active()
	var all []activate.Instance
	for _, e := range list {
		all = append(all, e.Instance())
	}
	return all, err
}

// Garbage returns what is marked as garbage, and not active, in the order of instance ids.
func (l *Registry) Garbage(context.Context) ([]activate.Instance, error) {
	list, err := l.entries("garbage")
	if err != nil {
		return nil, err
	}
	var all []activate.Instance
	for _, e := range list {
		in := e.Instance()
		if _, err := os.Lstat(l.active(in)); errors.Is(err, fs.ErrNotExist) {
			all = append(all, in)
		} else if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (l *Registry) entries(kind string) ([]Entry, error) {
	dir := filepath.Join(l.dir, kind)
	names, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []Entry
	for _, n := range names {
		if !strings.HasSuffix(n.Name(), ".json") {
			continue // a temporary file of an interrupted write
		}
		e, ok, err := read(filepath.Join(dir, n.Name()))
		if err != nil {
			return nil, err
		}
		if ok {
			if l.fill != nil {
				e.Settings = l.fill(e.System, e.Settings)
			}
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b Entry) int { return strings.Compare(a.ID, b.ID) })
	return all, nil
}

// IsActive reports whether the component is activated.
func (l *Registry) IsActive(in activate.Instance) (bool, error) {
	_, ok, err := read(l.active(in))
	return ok, err
}

// Knows reports whether the component was ever made or activated here, and not deleted since.
func (l *Registry) Knows(in activate.Instance) (bool, error) {
	active, err := l.IsActive(in)
	if err != nil || active {
		return active, err
	}
	_, marked, err := read(l.garbage(in))
	return marked, err
}

// Running returns the active components for which there returns true.
func (l *Registry) Running(there func(Entry) (bool, error)) ([]activate.Running, error) {
	list, err := l.Active()
	if err != nil {
		return nil, err
	}
	var all []activate.Running
	for _, e := range list {
		if ok, err := there(e); err != nil {
			return nil, err
		} else if ok {
			all = append(all, e.Running())
		}
	}
	return all, nil
}

// Running converts the entry to an activate.Running.
func (e Entry) Running() activate.Running {
	age := boottime() - e.Boot
	if age < 0 { // the machine has been booted since
		age = max(0, time.Since(e.Started))
	}
	return activate.Running{ID: e.ID, Attempt: e.Attempt, StartedAt: e.Started, Age: age}
}

// Instance returns an instance with the fields that the entry records.
func (e Entry) Instance() activate.Instance {
	return activate.Instance{ID: e.ID, Attempt: e.Attempt, Service: e.Service, Container: e.Container, Type: e.Type, StateDir: e.StateDir, Settings: e.Settings,
		Cluster: e.Cluster, System: e.System, Carried: e.CarrierSockets != "", CarrierSockets: e.CarrierSockets, HostPath: e.HostPath}
}

// Watch calls changed at the start and whenever the registry changes, until ctx ends.
func (l *Registry) Watch(ctx context.Context, changed func()) error {
	for {
		l.mu.Lock()
		next := l.changed
		l.mu.Unlock()
		changed()
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (l *Registry) tell() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *Registry) write(path string, in activate.Instance) error {
	b, err := json.MarshalIndent(Entry{ID: in.ID, Attempt: in.Attempt, Service: in.Service, Container: in.Container, Type: in.Type,
		StateDir: in.StateDir, Settings: in.WrittenSettings(), Cluster: in.Cluster, System: in.System, Started: time.Now().UTC(), Boot: boottime(),
		CarrierSockets: in.CarrierSockets, HostPath: in.HostPath}, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(path, b, 0o600); err != nil {
		return fmt.Errorf("mark %q: %w", in.Service, err)
	}
	l.tell()
	return nil
}

func (l *Registry) remove(path string) error {
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	l.tell()
	return durable.SyncDir(filepath.Dir(path))
}

func read(path string) (Entry, bool, error) {
	fi, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Entry{}, false, nil
	}
	if err != nil {
		return Entry{}, false, err
	}
	if !fi.Mode().IsRegular() || fi.Size() > maxEntry {
		return Entry{}, false, fmt.Errorf("read mark %q: %d bytes, %v", path, fi.Size(), fi.Mode())
	}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Entry{}, false, nil
	}
	var e Entry
	if err := cmp.Or(err, json.Unmarshal(b, &e)); err != nil {
		return Entry{}, false, fmt.Errorf("read mark %q: %w", path, err)
	}
	return e, true, nil
}

func boottime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // cannot fail with a clock that exists
	return time.Duration(ts.Nano())
}
