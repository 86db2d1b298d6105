package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A start waits for a missing address until the node has had time to choose another.
const hostPatience, hostPoll = 2 * hostaddr.Patience, 200 * time.Millisecond

// lacksHost reports whether the machine does not have the address that an instance listens on. That is no fault of
// the instance, and a restart would not help.
func lacksHost(r state.InstanceSpec) bool {
	return len(r.Spec.Ports) > 0 && hostaddr.Missing(r.Spec.Host)
}

// AwaitsHost reports whether an instance waits to start because the machine does not have its address.
func (a *Agent) AwaitsHost() bool { return a.instances.hostless.Load() > 0 }

// awaitHost delays a step while the machine lacks the instance's address, as when it boots before its network.
func (i *instances) awaitHost(ctx context.Context, _ *state.State, r state.Instance) error {
	if !lacksHost(r.InstanceSpec) {
		return nil
	}
	i.hostless.Add(1)
	defer i.hostless.Add(-1)
	wait.Retry(ctx, hostPatience, hostPoll, func() bool {
		now, planned := i.cfg.Replica.State().Instances.Get(r.Key)
		return !lacksHost(r.InstanceSpec) || !planned || now.Obsolete
	})
	return ctx.Err()
}
