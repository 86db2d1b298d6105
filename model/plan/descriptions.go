package plan

import "fmt"

// descriptionsVersion is the State version from which every member can parse description and group.
const descriptionsVersion = 8

// checkDescriptions refuses a model that an older member could not compose again as the leader.
func (c *composer) checkDescriptions() {
	if c.in.Adapt || c.in.State.Version >= descriptionsVersion {
		return
	}
	for _, s := range c.services {
		if s.Described {
			c.fail(s.Range, fmt.Sprintf("service %q has a description or a group, which not all nodes support yet", s.Name), upgradeHint)
			return
		}
	}
}
