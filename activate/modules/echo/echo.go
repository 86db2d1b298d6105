// Package echo is the module for a type of service that only prints its operations and its environment. With it, a
// model can be tried before its programs exist. It corresponds to the module echo of Dysnomia, which Disnix uses.
package echo

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.Echo

// script prints the operations, and runs until it gets TERM. The shell runs sleep in the background, so that it handles the signal at once.
const script = `echo "activate $0 in container $1"
env | sort
trap 'echo "deactivate $0 in container $1"; kill $!; exit 0' TERM
while :; do sleep 3600 & wait $!; done`

// Module runs one shell for each service; isonomia logs SERVICE shows its output.
type Module struct{ run *process.Module }

var _ activate.Module = (*Module)(nil)

// New makes the module.
func New(k *keeper.Client, log *slog.Logger) *Module {
	return &Module{run: process.NewFor(Type, k, log)}
}

// program returns the instance as a process.
func program(in activate.Instance) activate.Instance {
	in.Spec.Command = []string{"/bin/sh", "-c", script, cmp.Or(in.Package, in.Service), in.Container}
	in.Spec.Dir, in.Spec.Health = "/", nil
	return in
}

// Prepare checks that the shell can run.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	return m.run.Prepare(ctx, program(in))
}

// Start has the service say "activate", with its environment.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	return m.run.Start(ctx, program(in))
}

// Stop has it say "deactivate".
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	return m.run.Stop(ctx, program(in))
}

// Observe returns what runs of this type.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) { return m.run.Observe(ctx) }

// Watch calls changed whenever Observe would return something new.
func (m *Module) Watch(ctx context.Context, changed func()) error { return m.run.Watch(ctx, changed) }
