package agent

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// maxImageChecks is the size at which imageChecks begins anew.
const maxImageChecks = 4096

// imageChecks caches the HEALTHCHECKs of packages, which never change.
type imageChecks struct {
	mu    sync.Mutex
	known map[string]state.HealthSpec
}

func (c *imageChecks) of(packages, tree string) state.HealthSpec {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.known[tree]; ok {
		return known
	}
	all, err := process.ImageConfig(filepath.Join(packages, tree))
	if err != nil {
		return state.HealthSpec{} // it is not here yet, or the start reports the error
	}
	if c.known == nil || len(c.known) == maxImageChecks {
		c.known = map[string]state.HealthSpec{}
	}
	var check state.HealthSpec
	if h := all.Health; h != nil {
		check = state.HealthSpec{Command: all.HealthCommand(), Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, Retries: h.Retries}
	}
	c.known[tree] = check
	return check
}

// healthOf returns the check of an instance, which is the model's or the image's; nil if it has none.
func (i *instances) healthOf(r *state.InstanceSpec) *state.HealthSpec {
	switch h := r.Spec.Health; {
	case plan.UsesImageHealth(r):
		return plan.ImageHealth(r.Spec, i.imageChecks.of(i.cfg.Packages, r.Spec.Package))
	case h != nil && !h.Inherits():
		return h
	case r.Replicates && !r.IsMirror(): // its module knows how to ask, and how long that may take
		return &state.HealthSpec{Interval: types.HealthInterval}
	}
	return nil
}

// tellExit corrects an observation by the instance's restart policy. f is the last exit that was counted.
func (ob *Observation) tellExit(r state.Instance, p reconcile.Process, f reconcile.Failure) {
	switch {
	case reconcile.Completed(r.InstanceSpec, p):
		*ob = Observation{Since: p.Since, Done: true}
	case reconcile.StaysDown(r.InstanceSpec, p):
		ob.PID, ob.Next = 0, time.Time{}
		ob.Trouble = f.Reason + "; its restart policy leaves it stopped until you run isonomia restart " + r.Service
	case f.Completed:
		ob.Restarts = 0 // they were no crashes
	}
}

// Environment returns what the program of an instance was started with. It is nil if no keeper knows: the program is systemd's, or
// the keeper is of an earlier release.
func (a *Agent) Environment(ctx context.Context, key string) (*keeper.Environment, error) {
	return a.instances.environment(ctx, key)
}

func (i *instances) environment(ctx context.Context, key string) (env *keeper.Environment, err error) {
	if start, _ := i.own.startOf(key); start != "" {
		env, err = i.cfg.Keeper.Environment(ctx, start)
	}
	if errors.Is(err, keeper.ErrUnknownOp) {
		err = nil
	}
	return env, err
}
