package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// minVersionForDescriptions is the first State version in which every member can parse the attributes description and group.
const minVersionForDescriptions = 8

// checkDescriptions rejects descriptions and groups while a member runs an older release, which could not compose the model if it became leader.
func (c *composer) checkDescriptions() {
	if c.in.Adapt || c.in.State.Version >= minVersionForDescriptions {
		return
	}
	for _, s := range c.services {
		if s.Described {
			c.fail(s.Range, fmt.Sprintf("service %q has a description or a group, which not all nodes support yet", s.Name), upgradeHint)
			return
		}
	}
}

// minVersionForMetrics is the first State version in which every member can parse the attribute metrics.
const minVersionForMetrics = 8

// checkMetrics rejects the attribute metrics while a member runs an older release, which could not compose the model if it became leader.
func (c *composer) checkMetrics() {
	if c.in.Adapt || c.in.State.Version >= minVersionForMetrics {
		return
	}
	for _, s := range c.services {
		if slices.ContainsFunc(s.Ports, func(p *config.Port) bool { return p.Metrics != "" }) {
			c.fail(s.Range, fmt.Sprintf("service %q has a port with metrics, which not all nodes support yet", s.Name), upgradeHint)
			return
		}
	}
}
