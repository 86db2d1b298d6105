package agent

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// A machine that shuts down may stay away for longer than take_over allows. So it first passes snapshots of its newest data to other nodes.

const (
	reasonShutdown         = "before its node shut down"
	lastSnapshotRetryPause = 200 * time.Millisecond
)

// Handover saves the services' data on a node that shuts down.
type Handover struct {
	agent *Agent

	mu       sync.Mutex
	timeLeft time.Duration     // how much longer the shutdown may be delayed
	saved    map[string]string // the key of each service's final snapshot, by its key in State.Custody; see state.SavedStates
}

// Handover returns a Handover that delays the shutdown by at most patience, or nil if no service's data on this node needs saving.
func (a *Agent) Handover(patience time.Duration) *Handover {
	s := a.cfg.Replica.State()
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		if snapshots.SavesAtShutdown(s, r) {
			return &Handover{agent: a, timeLeft: patience, saved: map[string]string{}}
		}
	}
	return nil
}

// StopAll is like Agent.StopAll, but snapshots each service's data right after the service stops, while its database server still runs.
func (h *Handover) StopAll(ctx context.Context) error {
	err := h.agent.stopAll(ctx, h.snapshotStoppedInstances)
	s := h.agent.cfg.Replica.State()
	var resting []state.Instance
	for _, r := range s.Instances.Prefix(h.agent.cfg.Node + "/") {
		if !r.Phase.Alive() {
			resting = append(resting, r)
		}
	}
	h.snapshotStoppedInstances(ctx, resting)
	return err
}

func (h *Handover) snapshotStoppedInstances(ctx context.Context, stopped []state.Instance) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, h.timeLeft)
	defer cancel()
	s := h.agent.cfg.Replica.State()
	begun := maps.Clone(h.saved)
	var saves sync.WaitGroup
	for _, r := range stopped {
		if begun[r.CustodyKey()] == "" && snapshots.SavesAtShutdown(s, r) {
			begun[r.CustodyKey()] = r.Key
			saves.Go(func() { h.snapshotStoppedInstance(ctx, s, r) })
		}
	}
	saves.Wait()
	h.timeLeft -= time.Since(began)
}

func (h *Handover) snapshotStoppedInstance(ctx context.Context, s *state.State, r state.Instance) {
	snap, err := h.agent.takeShutdownSnapshot(ctx, s, r)
	if err != nil {
		h.agent.cfg.Log.Warn("cannot take a snapshot before the shutdown", "service", r.Service, "err", err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.saved[r.CustodyKey()] = snap.Key()
}

func (a *Agent) takeShutdownSnapshot(ctx context.Context, s *state.State, r state.Instance) (state.Snapshot, error) {
	if err := a.instances.finishRestore(ctx, s, r); err != nil { // half-restored files must not become the newest snapshot
		return state.Snapshot{}, err
	}
	d, err := a.instances.dump(ctx, s, r, data.Ended)
	if err != nil {
		return state.Snapshot{}, err
	}
	d.Snapshot.Why = reasonShutdown
	d.Snapshot.Incidental = true
	d.Snapshot.Bystander = true // a reboot must not change which snapshot "isonomia restore" picks by default
	var snap state.Snapshot
	wait.Retry(ctx, time.Minute, lastSnapshotRetryPause, func() bool { // retry, because this node may just be handing over the Raft leadership
		snap, _, err = a.Catalogue.Add(ctx, d.Snapshot, false)
		return err == nil || errors.As(err, new(*state.ResultError))
	})
	return snap, err
}

// Await waits until other nodes or remotes have the snapshots too, and returns the value for state.SwitchOff.Saved.
func (h *Handover) Await(ctx context.Context) *state.SavedStates {
	ctx, cancel := context.WithTimeout(ctx, h.timeLeft)
	defer cancel()
	cfg := h.agent.cfg
	wait.While(ctx, cfg.Replica.Watch, func() bool { return len(h.servicesNotYetCopied()) > 0 })
	if unsent := h.servicesNotYetCopied(); len(unsent) > 0 {
		cfg.Log.Warn("the final snapshots were not copied elsewhere, so the latest writes exist only on this node", "services", unsent)
	}
	return &state.SavedStates{Snapshots: h.saved}
}

func (h *Handover) servicesNotYetCopied() (services []string) {
	s := h.agent.cfg.Replica.State()
	for component, key := range h.saved {
		for _, x := range s.Copies(component).LostWithout(state.On(h.agent.cfg.Node)) {
			if x.Snapshot.Key() == key {
				services = append(services, x.Snapshot.Service)
			}
		}
	}
	return services
}
