package agent

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

// measureCarried dumps a database that came with its server. That proves that it is there and can be read, and counts its rows.
func (c *scratchSite) measureCarried(ctx context.Context, m drill.Member) error {
	r, in := c.instance(m)
	t, err := c.agent.instances.target(r.InstanceSpec, in)
	if err != nil {
		return activate.Untried(err)
	}
	c.tell(drill.Restoring, m)
	d, err := c.agent.cfg.States.Dump(ctx, c.state, t, data.Running)
	if err != nil {
		return fmt.Errorf("%s cannot be read from its recovered server: %w", m.Spec.Service, err)
	}
	facts, err := c.agent.cfg.States.Facts(ctx, t.Stage, d.Snapshot)
	if err == nil {
		c.count(m, plan.AmountsOf(d.Snapshot, facts))
	}
	return err
}
