package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/drill/inside"
)

const (
	// sharedNetworkWaitTimeout is short, because the waiting start occupies a step slot that the network owner's restart may need. The start is retried.
	sharedNetworkWaitTimeout = 20 * time.Second
	networkOwnerPollInterval = 50 * time.Millisecond
)

// awaitSharedNetworkContainer waits until the container whose network r shares is ready. The start order ensures that only for the first start. After a crash,
// the owner's new network has no tunnel until the owner has set it up.
func (a *Agent) awaitSharedNetworkContainer(ctx context.Context, _ *state.State, r state.Instance) error {
	owner := r.Spec.Launch.Container.NetworkOf
	if owner == "" {
		return nil
	}
	isReady := func(o state.Instance) bool {
		return o.Node == r.Node && o.Phase == state.Active && !a.own.isStarting(o.Key) && a.own.process(o.Key).Running
	}
	if wait.Retry(ctx, sharedNetworkWaitTimeout, networkOwnerPollInterval, func() bool {
		return slices.ContainsFunc(a.cfg.Replica.State().ServiceInstances(r.System, owner), isReady)
	}) {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%[1]s uses the network of %[2]s, which is not running or not ready; see isonomia logs %[2]s", r.Service, owner)
}

// setAllowedDevices gives a spec the devices that the node allows. A restore drill gets only those that need no permission, because
// production may be using the others.
func (i *instances) setAllowedDevices(s *activate.Spec) {
	if i.cfg.Node != inside.NodeID {
		s.AllowedDevices = i.cfg.Allowed.Now().Devices
		return
	}
	var kept []string
	for _, d := range rights.Devices(s.Launch.Container) {
		if !d.NeedsPermission() {
			kept = append(kept, d.String())
		}
	}
	s.Launch.Container.Devices = strings.Join(kept, "\n")
}

// oldInstancesOnHostNetwork returns the keys of the obsolete instances of r's service that use the network of r's node. They may
// listen on any of r's ports without declaring it, and state.WhyAlone makes them stop before r starts.
func oldInstancesOnHostNetwork(s *state.State, r state.InstanceSpec) (keys []string) {
	if len(r.Spec.Ports) == 0 {
		return nil
	}
	for _, old := range s.ServiceInstances(r.System, r.Service) {
		if old.Obsolete && old.Node == r.Node && old.Spec.Launch.Container.HostNetwork {
			keys = append(keys, old.Key)
		}
	}
	return keys
}
