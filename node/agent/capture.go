package agent

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// capture fixes the present data of r, whose writers are paused. The caller lets them go on, and then calls finish once.
func (i *instances) capture(ctx context.Context, s *state.State, r state.Instance) (finish func(context.Context) (data.Dumped, error), err error) {
	t, err := i.target(r.InstanceSpec, i.of(s, r.InstanceSpec, r.Claim))
	if err != nil {
		return nil, err
	}
	return i.cfg.States.Capture(ctx, s, t)
}
