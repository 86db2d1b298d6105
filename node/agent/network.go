package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A start waits for a missing IP address long enough for the node to choose another address.
const listenAddressTimeout, listenAddressPollInterval = 2 * hostaddr.Patience, 200 * time.Millisecond

// lacksListenAddress reports whether the machine lacks the IP address on which an instance listens. That is not the instance's fault, and a restart
// would not help.
func lacksListenAddress(r state.InstanceSpec) bool {
	return len(r.Spec.Ports) > 0 && hostaddr.Missing(r.Spec.Host)
}

// AwaitsHost reports whether an instance waits to start because the machine does not have its address.
func (a *Agent) AwaitsHost() bool { return a.instances.hostless.Load() > 0 }

// awaitListenAddress delays a step while the machine lacks the instance's address, as when it boots before its network.
func (i *instances) awaitListenAddress(ctx context.Context, _ *state.State, r state.Instance) error {
	if !lacksListenAddress(r.InstanceSpec) {
		return nil
	}
	i.hostless.Add(1)
	defer i.hostless.Add(-1)
	wait.Retry(ctx, listenAddressTimeout, listenAddressPollInterval, func() bool {
		now, planned := i.cfg.Replica.State().Instances.Get(r.Key)
		return !lacksListenAddress(r.InstanceSpec) || !planned || now.Obsolete
	})
	return ctx.Err()
}
