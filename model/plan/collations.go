package plan

import (
	"fmt"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// collationMismatch explains why indexes built on the node source would be corrupt on the node id, which sorts text differently. It returns "" if
// they are safe.
func (c *composer) collationMismatch(s *config.Service, source, id string, own, theirs types.Installation) string {
	name := types.PostgreSQLCollations.String()
	if !areKnownAndDifferent(own.Collation, theirs.Collation) && !areKnownAndDifferent(own.ICU, theirs.ICU) || s.Settings[name] != nil || c.info[id].Containers[s.Type][name].Text != "" {
		return ""
	}
	why := func(has, needed, indexes string) string {
		return fmt.Sprintf("the node sorts text with %s instead of %s, which would corrupt %s: %s", has, needed, indexes,
			c.inLanguage("use the same image on both nodes", fmt.Sprintf("to use the node anyway and have the indexes rebuilt, set %s = %q", name, types.AnyCollation)))
	}
	switch use := collationsInUse(c.in.State, c.in.custodyKeyOf(s), source); {
	case use.LibC != "" && areKnownAndDifferent(own.Collation, theirs.Collation):
		return why(own.Collation, theirs.Collation, use.LibC)
	case use.ICU != "" && areKnownAndDifferent(own.ICU, theirs.ICU):
		return why(own.ICU, theirs.ICU, use.ICU)
	}
	return ""
}

// collationsInUse returns the collations that a server's indexes depend on, as reported by its primary or else a former one. Without a report, it
// assumes that they depend on the C library.
func collationsInUse(s *state.State, component, primary string) types.CollationUse {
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

// CollationsToAnnounce returns the PostgreSQL collation uses that a node should report next. found has the uses detected since its agent started. A
// former primary keeps its report until the new primary has made one.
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

// checkLocale rejects an invalid locale name, and warns that a changed locale does not affect an existing database.
func checkLocale(c *composer, s *config.Service, r state.InstanceSpec) {
	locale := types.Locale.In(r.Spec.Settings)
	if s.Type != types.PostgreSQL || locale == "" || c.in.Adapt {
		return
	}
	if !types.IsLocale(locale) {
		c.fail(s.Range, fmt.Sprintf("service %q has %s = %.40q, which is not a valid locale name", s.Name, types.Locale, locale),
			`Write a language tag for ICU, such as "de-DE", or a locale of the machine, such as "de_DE.UTF-8".`)
	} else if c.in.State.Custody.Has(r.CustodyKey()) && types.Locale.In(query.NewestInstance(c.in.State, r.CustodyKey()).Spec.Settings) != locale {
		c.warn("the database of %s already exists, and keeps its locale: %s takes effect only after you import a plain-text pg_dump", s.Name, locale)
	}
}
