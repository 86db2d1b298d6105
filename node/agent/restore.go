package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// prepareSnapshotLoad does as much of a restore as is possible before the service stops. If disk space is lacking, the error satisfies disk.IsFull.
func (a *Agent) prepareSnapshotLoad(ctx context.Context, s *state.State, r state.InstanceSpec, snap state.Snapshot) error {
	if err := a.instances.roomOnServer(ctx, s, r, snap.Size); err != nil || a.instances.isMirrorUnavailable(r) {
		return err
	}
	t, err := a.instances.target(r, a.instances.of(s, r, 0))
	if err != nil {
		return err
	}
	inPlace, err := a.cfg.States.PrepareLoad(ctx, t, snap)
	if running, ok := reconcile.ActiveOn(s, a.cfg.Node, r.System, r.Service, r.Container); ok && inPlace && err == nil {
		if _, err := a.instances.dump(ctx, s, running, data.Running); disk.IsFull(err) { // this advance copy of the live data only shortens the pause; other errors recur in the real dump
			return fmt.Errorf("the current data cannot be saved: %w", err)
		}
	}
	return err
}

// restoreOmissions lists what a restore had to leave out; see activate.Payload.Omit.
type restoreOmissions []string

func (o *restoreOmissions) add(what string) { *o = append(*o, what) }

func (o *restoreOmissions) String() string { return strings.Join(*o, "; ") }

type incompleteLoad struct {
	at      time.Time
	omitted string
}

func (i *instances) recordRestoreOmissions(r state.Instance, omitted restoreOmissions) {
	if len(omitted) > 0 {
		i.incomplete.Store(r.CustodyKey(), incompleteLoad{time.Now(), omitted.String()})
		i.cfg.emit(api.EventLeftOut, r.InstanceSpec, "the service's data was restored without %.2000s", &omitted)
	}
}

// Omitted describes what the last restore of a service's data on this node left out, if that restore ended after since.
func (a *Agent) Omitted(r state.Instance, since time.Time) string {
	last, _ := a.instances.incomplete.Load(r.CustodyKey())
	if l, ok := last.(incompleteLoad); ok && l.at.After(since) {
		return l.omitted
	}
	return ""
}

// expectWrites ends the record that a service's data has not changed since its snapshot.
func (i *instances) expectWrites(_ context.Context, _ *state.State, r state.Instance) error {
	if !r.Managed {
		return nil
	}
	return i.stage(r.InstanceSpec).Touch()
}
