package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// This file deletes the files of data that a user discarded while this node could not be asked: see state.DiscardData.

// deleteDiscardedData deletes those files as soon as this node is back.
func (g *Garbage) deleteDiscardedData(ctx context.Context) {
	for pause := keepEvery; ctx.Err() == nil; {
		wait.For(ctx, pause)
		self, failed := g.cfg.Replica.State().Nodes.At(g.cfg.Node), false
		for _, component := range self.Discards {
			if self.Down {
				break
			}
			if err := g.deleteDiscarded(ctx, component); err != nil && ctx.Err() == nil {
				failed = true
				system, service, _ := state.SplitCustodyKey(component)
				g.cfg.emit("state-failed", state.InstanceSpec{System: system, Service: service}, "%v", err)
			}
		}
		if pause = min(2*pause, maxOldCopyRetryPause); !failed {
			pause = keepEvery
		}
	}
}

// deleteDiscardedBeforeStart keeps a new instance from starting on discarded data.
func (g *Garbage) deleteDiscardedBeforeStart(ctx context.Context, s *state.State, r state.Instance) error {
	if !reconcile.MustDeleteDiscarded(s, r.CustodyKey(), g.cfg.Node) {
		return nil
	}
	return g.deleteDiscarded(ctx, r.CustodyKey())
}

// deleteDiscardedBeforeChecks keeps the checks of a new instance from judging discarded data. A database has to wait until its server has started.
func (g *Garbage) deleteDiscardedBeforeChecks(ctx context.Context, s *state.State, r state.Instance) error {
	if r.Guest != "" {
		return nil
	}
	return g.deleteDiscardedBeforeStart(ctx, s, r)
}

func (g *Garbage) deleteDiscarded(ctx context.Context, component string) error {
	defer g.deleting.Lock(component)()
	defer g.instances.replication.Exclude(component)()
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil || !slices.Contains(s.Nodes.At(g.cfg.Node).Discards, component) {
		return err
	}
	if reconcile.MustDeleteDiscarded(s, component, g.cfg.Node) {
		copies, err := g.listKnownData(ctx)
		if err != nil {
			return err
		}
		for _, t := range copies {
			if t.Spec.CustodyKey() != component || t.Spec.OnMirror() { // the discarded data's mirror has ended with it, so this one is new
				continue
			}
			if err := g.saveAndDelete(ctx, s, t); err != nil {
				return fmt.Errorf("the service's data was deleted while %s could not be reached, and its files there cannot be removed: %w", g.cfg.Name, err)
			}
		}
	}
	return proposeAndAwait(ctx, g.cfg.Replica, state.ReportDiscarded{Component: component, Node: g.cfg.Node}, 10*time.Second)
}

// saveAndDelete keeps the last snapshot that every deletion promises. It is a stray, because the service may have new data by now.
func (g *Garbage) saveAndDelete(ctx context.Context, s *state.State, t data.Target) error {
	t.Instance.Managed = true                              // the module's record of the instance does not store this field
	if err := t.Module.Stop(ctx, t.Instance); err != nil { // after a power cut, the module still counts the old instance as running
		return err
	}
	if err := g.snapshotOldCopyIfNeeded(ctx, s, t, ""); err != nil {
		return err
	}
	if err := t.Stage.Touch(); err != nil {
		return err
	}
	if err := t.Module.Delete(ctx, t.Instance); err != nil {
		return err
	}
	g.cfg.emit("state-deleted", t.Spec, "the data was deleted while this node could not be reached")
	return nil
}
