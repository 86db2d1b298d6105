package plan

import (
	"fmt"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// sortsOtherwise returns why indexes that a server makes on the node source would be wrong on the node id; "" if they would not.
func (c *composer) sortsOtherwise(s *config.Service, source, id string, own, theirs types.Installation) string {
	name := types.PostgreSQLCollations.String()
	if !differ(own.Collation, theirs.Collation) && !differ(own.ICU, theirs.ICU) || s.Settings[name] != nil || c.info[id].Containers[s.Type][name].Text != "" {
		return ""
	}
	why := func(has, needed, indexes string) string {
		return fmt.Sprintf("the node sorts text with %s instead of %s, which would corrupt %s: to use the node anyway and have the indexes rebuilt, set %s = %q", has, needed, indexes, name, types.AnyCollation)
	}
	switch use := collationUse(c.in.State, c.in.component(s), source); {
	case use.LibC != "" && differ(own.Collation, theirs.Collation):
		return why(own.Collation, theirs.Collation, use.LibC)
	case use.ICU != "" && differ(own.ICU, theirs.ICU):
		return why(own.ICU, theirs.ICU, use.ICU)
	}
	return ""
}

// collationUse returns what a server's primary has announced, or else what its predecessor has. Until one has, the C library counts.
func collationUse(s *state.State, component, primary string) types.CollationUse {
	if use, known := types.CollationUses(s.Nodes.At(primary).Attributes)[component]; known {
		return use
	}
	for _, n := range s.Nodes.All() {
		if use, known := types.CollationUses(n.Attributes)[component]; known && s.IsMember(n.ID) && s.Replication.Has(component) {
			return use
		}
	}
	return types.CollationUse{LibC: "indexes on text columns"}
}

// CollationsToAnnounce returns a node's next types.CollationUses. found has what it has seen since its agent started. A former
// primary keeps its word until the next one has spoken.
func CollationsToAnnounce(s *state.State, node string, found map[string]types.CollationUse) map[string]types.CollationUse {
	uses := types.CollationUses(s.Nodes.At(node).Attributes)
	maps.Copy(uses, found)
	maps.DeleteFunc(uses, func(component string, _ types.CollationUse) bool {
		all, exists := s.Replication.Get(component)
		_, spoken := types.CollationUses(s.Nodes.At(all.Primary).Attributes)[component]
		return !exists || all.Primary != node && spoken
	})
	return uses
}
