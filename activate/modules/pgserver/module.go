// Package pgserver implements the service type postgresql. It runs a PostgreSQL server from the node's installed programs or from a container image,
// and manages its standbys and WAL archive.
package pgserver

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Type is the name of this service type in models.
const Type = "postgresql"

// Module starts, stops and checks the PostgreSQL servers on a node.
type Module struct {
	*registry.Registry
	run *process.Module

	standbys, copies, setups *process.Module
	collationCache           sync.Map // maps a server's state directory to its cachedCollationUse
}

var _ interface {
	activate.Module
	activate.HealthChecker
	activate.Lister
	activate.OutputReader
	activate.Reloader
	activate.SettingsFiller
	activate.ShellProvider
} = (*Module)(nil)

// New returns the module. It records the servers' data in a registry in dir, and runs the servers under the keeper (process supervisor) k.
func New(dir string, k *keeper.Client, log *slog.Logger) *Module {
	return &Module{Registry: registry.Open(dir), run: process.NewFor(Type, k, log),
		standbys: process.NewFor(standbyModuleName, k, log), copies: process.NewFor(copyModuleName, k, log), setups: process.NewFor(imageSetupModuleName, k, log)}
}

// Observe returns the primaries on this node.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) { return m.run.Observe(ctx) }

// Watch calls changed whenever a primary starts or ends.
func (m *Module) Watch(ctx context.Context, changed func()) error { return m.run.Watch(ctx, changed) }

// Output implements activate.OutputReader.
func (m *Module) Output(ctx context.Context, in activate.Instance) ([]string, error) {
	return m.run.Output(ctx, in)
}

// Shell returns the command for psql as the superuser. Its commits wait for the replicas, like any client's.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	if in.Spec.Launch.Image { // users of an image expect the same shell as without replicas
		owner, err := statedir.OwnerOf(in.Spec)
		return runner.Command{Program: "sh", User: owner.User()}, err
	}
	s, err := Open(context.Background(), in)
	if err != nil {
		return runner.Command{}, err
	}
	c := s.Command("psql")
	c.Env = slices.DeleteFunc(c.Env, func(v string) bool { return strings.HasPrefix(v, "PGOPTIONS=") })
	return c, nil
}

// Garbage returns the unused server data, including that of primaries that were never stopped, as after a power cut. Call Stop before Delete.
func (m *Module) Garbage(ctx context.Context) ([]activate.Instance, error) {
	all, err := m.Registry.Garbage(ctx)
	if err != nil {
		return nil, err
	}
	started, err := m.Activated()
	return append(all, slices.DeleteFunc(started, func(in activate.Instance) bool { return Layout(in.StateDir).Runs() })...), err
}

// Delete removes a server's whole state directory, if its data is no longer in use.
func (m *Module) Delete(_ context.Context, in activate.Instance) error {
	l := Layout(in.StateDir)
	if l.Runs() {
		return &activate.NotGarbageError{Service: in.Service, Reason: "a PostgreSQL server runs on the data directory"}
	}
	there, err := l.HasData()
	if there {
		err = m.Deletable(in)
	}
	if err == nil {
		err = l.Remove()
	}
	if err != nil {
		return err
	}
	return m.Deleted(in)
}

// Remove deletes the state directory. After a crash, the data is either complete or gone.
func (l Layout) Remove() error {
	gone := string(l.stagingLayout())
	if err := statedir.Remove(gone); err != nil {
		return err
	}
	if err := os.Rename(l.Data(), gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.SyncDir(string(l)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return statedir.Remove(string(l))
}
