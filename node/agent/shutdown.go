package agent

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// A machine that shuts down may stay away for longer than take_over. So it passes on what is new first.

const (
	whyShutdown       = "before its node shut down"
	retryLastSnapshot = 200 * time.Millisecond
)

// Handover saves the states of a node that shuts down.
type Handover struct {
	agent *Agent

	mu    sync.Mutex
	left  time.Duration     // of its patience
	saved map[string]string // see state.SavedStates
}

// Handover returns one that delays the shutdown by patience at most; nil if no state here needs one.
func (a *Agent) Handover(patience time.Duration) *Handover {
	s := a.cfg.Replica.State()
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		if plan.SavesAtShutdown(s, r) {
			return &Handover{agent: a, left: patience, saved: map[string]string{}}
		}
	}
	return nil
}

// StopAll is Agent.StopAll, with a snapshot of each state once it has stopped. A database's server still runs then.
func (h *Handover) StopAll(ctx context.Context) error {
	err := h.agent.stopAll(ctx, h.save)
	s := h.agent.cfg.Replica.State()
	var resting []state.Instance
	for _, r := range s.Instances.Prefix(h.agent.cfg.Node + "/") {
		if !r.Phase.Alive() {
			resting = append(resting, r)
		}
	}
	h.save(ctx, resting)
	return err
}

func (h *Handover) save(ctx context.Context, stopped []state.Instance) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, h.left)
	defer cancel()
	s := h.agent.cfg.Replica.State()
	begun := maps.Clone(h.saved)
	var saves sync.WaitGroup
	for _, r := range stopped {
		if begun[r.CustodyKey()] == "" && plan.SavesAtShutdown(s, r) {
			begun[r.CustodyKey()] = r.Key
			saves.Go(func() { h.saveOne(ctx, s, r) })
		}
	}
	saves.Wait()
	h.left -= time.Since(began)
}

func (h *Handover) saveOne(ctx context.Context, s *state.State, r state.Instance) {
	snap, err := h.agent.lastSnapshot(ctx, s, r)
	if err != nil {
		h.agent.cfg.Log.Warn("cannot take a snapshot before the shutdown", "service", r.Service, "err", err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.saved[r.CustodyKey()] = snap.Key()
}

func (a *Agent) lastSnapshot(ctx context.Context, s *state.State, r state.Instance) (state.Snapshot, error) {
	if err := a.instances.finishRestore(ctx, s, r); err != nil { // half-restored files must not become the newest snapshot
		return state.Snapshot{}, err
	}
	d, err := a.instances.dump(ctx, s, r, data.Ended)
	if err != nil {
		return state.Snapshot{}, err
	}
	d.Snapshot.Why = whyShutdown
	d.Snapshot.Incidental = true
	d.Snapshot.Bystander = true // a reboot must not change what a restore without a number means
	var snap state.Snapshot
	wait.Retry(ctx, time.Minute, retryLastSnapshot, func() bool { // this node may just be handing over the lead
		snap, _, err = a.Catalogue.Add(ctx, d.Snapshot, false)
		return err == nil || errors.As(err, new(*state.ResultError))
	})
	return snap, err
}

// Await waits until the snapshots are elsewhere too, and returns state.SwitchOff.Saved.
func (h *Handover) Await(ctx context.Context) *state.SavedStates {
	ctx, cancel := context.WithTimeout(ctx, h.left)
	defer cancel()
	cfg := h.agent.cfg
	changed, stop := cfg.Replica.Watch()
	defer stop()
	for len(h.unsent()) > 0 && ctx.Err() == nil {
		wait.Until(ctx, time.Time{}, changed)
	}
	if unsent := h.unsent(); len(unsent) > 0 {
		cfg.Log.Warn("the final snapshots were not copied elsewhere, so the latest writes exist only on this node", "services", unsent)
	}
	if cfg.Replica.State().Version < state.CopiesVersion {
		return nil
	}
	return &state.SavedStates{Snapshots: h.saved}
}

func (h *Handover) unsent() (services []string) {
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
