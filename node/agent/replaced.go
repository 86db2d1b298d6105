package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// A restore keeps the data that it replaces, and must not need them to be sound. Damaged files become a stray
// snapshot. A damaged database stays on its server, under another name.

// dumpAsFound is dump for a stopped state that may be damaged. Files that cannot be dumped are saved raw, as a stray
// snapshot. If the data are gone, it returns no snapshot and no error.
func (i *instances) dumpAsFound(ctx context.Context, s *state.State, r state.Instance) (data.Dumped, error) {
	d, err := i.dump(ctx, s, r, data.Ended)
	if errors.As(err, new(*activate.LostError)) {
		return data.Dumped{}, nil
	}
	t, noModule := i.target(r.InstanceSpec, i.of(s, r.InstanceSpec, r.Claim))
	files, ok := t.Module.(activate.FileState)
	asFound := func(in activate.Instance) (activate.Payload, error) {
		return activate.Payload{Dir: in.StateDir, Ownership: true}, nil
	}
	switch {
	case err == nil || noModule != nil:
		return d, err
	case ok && isGone(files, t.Instance):
		return data.Dumped{}, nil
	case ok:
		asFound = files.Raw
	case !types.Runs(r.Spec.Type) || !data.IsUnreadable(err):
		return d, err
	}
	raw, rawErr := i.cfg.States.DumpRaw(ctx, s, t, asFound)
	if rawErr != nil {
		return d, errors.Join(err, rawErr)
	}
	if len(raw.Left) > 0 {
		i.cfg.emit(api.EventLeftOut, r.InstanceSpec, "its damaged data are saved without %.500s", strings.Join(raw.Left, ", "))
	}
	raw.Snapshot.Stray, raw.Damage = true, fmt.Sprintf(", as it was found (%v)", err)
	return raw, nil
}

// isGone reports whether nothing is left of a state. A repository without its HEAD still has all commits.
func isGone(files activate.FileState, in activate.Instance) bool {
	if missing, err := files.Missing(in); err != nil || missing == "" {
		return false
	}
	p, err := files.Raw(in)
	if err != nil {
		return true
	}
	rest, err := os.ReadDir(p.Dir)
	return err == nil && len(rest) == 0
}

// isDamage reports whether a dump may have failed because of the data themselves.
func isDamage(err error) bool {
	return errors.As(err, new(data.DumpError)) && !errors.Is(err, context.Canceled) && !disk.IsFull(err) &&
		!strings.Contains(strings.ToLower(err.Error()), syscall.ENOSPC.Error()) // a server's disk
}

// salvager returns the module of r if it keeps damaged states, and r as the module knows it.
func (i *instances) salvager(s *state.State, r state.Instance) (activate.Salvager, activate.Instance, bool) {
	t, err := i.target(r.InstanceSpec, i.of(s, r.InstanceSpec, r.Claim))
	m, ok := t.Module.(activate.Salvager)
	return m, t.Instance, ok && err == nil
}

// dumpReplaced is dumpAsFound for a state that snapshot by is about to replace. A damaged database gives no snapshot,
// only Damage. noReturn says that no snapshot leads back to the present state if by cannot be loaded.
func (i *instances) dumpReplaced(ctx context.Context, s *state.State, r state.Instance, by state.Snapshot, requested bool) (d data.Dumped, noReturn bool, err error) {
	d, err = i.dumpAsFound(ctx, s, r)
	m, in, ok := i.salvager(s, r)
	if !ok {
		return d, false, err
	}
	if isDamage(err) { // or the server was away: Distrust waits for it
		if down := m.Distrust(ctx, in, false); down != nil {
			return d, false, errors.Join(err, down)
		}
		d, err = i.dumpAsFound(ctx, s, r)
	}
	if isDamage(err) {
		if down := m.Distrust(ctx, in, true); down != nil {
			return d, false, errors.Join(err, down)
		}
		i.cfg.emit(api.EventSetAside, r.InstanceSpec, "its present data cannot be dumped, and stay on their server until isonomia gc --strays: %v", err)
		return data.Dumped{Damage: err.Error()}, true, nil
	}
	// Facts show neither a damaged index nor the body of a function.
	if err == nil && (requested || d.Snapshot.ID != by.ID) && i.cfg.States.SameFacts(ctx, i.stage(r.InstanceSpec), d.Snapshot, by) {
		return d, true, m.Distrust(ctx, in, false)
	}
	return d, false, err
}

// dumpReturning is dumpReplaced for a deployment that returns to a snapshot. Where a rollback could not bring the
// present state back, the snapshot is loaded at once: a failure then leaves the state, and its custody, as they are.
func (a *Agent) dumpReturning(ctx context.Context, s *state.State, r state.Instance, wanted string) (data.Dumped, error) {
	by, _ := s.SnapshotByID(r.CustodyKey(), wanted)
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	d, noReturn, err := a.instances.dumpReplaced(ctx, s, r, by, g.Kind != state.KindAuto)
	if err != nil || !noReturn || state.MustMove(s, r.InstanceSpec) {
		return d, err
	}
	if d.Snapshot.ID != "" && d.Snapshot.ID != by.ID { // it must be in the catalogue before it is replaced
		return d, nil
	}
	if err = a.cfg.States.Reach(ctx, s, by); err == nil {
		_, err = a.instances.load(ctx, s, r, by)
	}
	if err != nil {
		return d, fmt.Errorf("replace it with snapshot %d: %w", by.Generation, err)
	}
	if names := a.SetAside(ctx, r); d.Damage != "" && names != "" {
		a.cfg.emit(api.EventSetAside, r.InstanceSpec, "its damaged data are kept as %s", names)
	}
	return d, nil
}

// SetAside names the damaged data of a service that restores have kept on this node.
func (a *Agent) SetAside(ctx context.Context, r state.Instance) string {
	m, in, ok := a.instances.salvager(a.cfg.Replica.State(), r)
	if !ok {
		return ""
	}
	names, err := m.Damaged(ctx, in)
	if err != nil {
		a.cfg.Log.Warn("looking for damaged data", "service", r.Service, "err", err)
	}
	return strings.Join(names, ", ")
}
