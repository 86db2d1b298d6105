package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/data/replication"
)

// keepMirrorStrays saves the states in a directory of a mirror's former copy.
func (a *Agent) keepMirrorStrays(ctx context.Context, system, states string, _ replication.Worth) error {
	s := a.cfg.Replica.State()
	for component := range s.Custody.Refs(system + "/") {
		r := state.InstanceSpec{Node: a.cfg.Node, Managed: true}
		r.System, r.Service, r.Container = state.SplitCustodyKey(component)
		r.Spec.Type = r.Container
		in := a.instances.of(s, r, 0)
		in.StateDir = filepath.Join(states, r.Service)
		if _, err := os.Stat(in.StateDir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		t, err := a.instances.target(r, in)
		if err == nil {
			err = t.Module.Stop(ctx, in)
		}
		if err == nil {
			err = a.Garbage.saveStray(ctx, s, t, a.dumpReadable, "the copy of the mirror that was left on "+a.cfg.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
