package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/internal/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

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
