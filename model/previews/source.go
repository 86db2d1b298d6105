package previews

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// WhyNotForCopy returns why a copy cannot use something outside of itself, or "" if it can.
func WhyNotForCopy(use external.NewUse, names Naming, source string) string {
	switch {
	case use.Kind == external.UseHost && !names.IsOwn(use.Name):
		return "its name for that is " + names.Host(use.Name)
	case use.Kind == external.UseHost && names.Check(use.Name) != nil:
		return names.Check(use.Name).Error()
	case use.Kind == external.UseHost || external.OnlyDescribesMachine(use.Use):
		return ""
	case use.Kind == external.UsePath:
		return "it gets no files of a node"
	case use.Kind == external.UseNetwork:
		return "it has only networks of its own"
	case use.Kind == external.UseAnyHost:
		return "it has only host names of its own"
	case slices.Contains(use.Systems, source):
		return source + " uses that"
	}
	return ""
}

// WhoMustNotSeeRawData returns a user or token that may deploy a system, and may have only anonymised copies of source. It returns "" if there is none.
func WhoMustNotSeeRawData(s *state.State, system, source string) string {
	for _, id := range slices.Concat(keysOf(s.People), keysOf(s.APITokens)) {
		if p, _ := s.Principal(id); p.May(system) && p.MayCopy(source) && !p.May(source) {
			return p.Name
		}
	}
	return ""
}

func keysOf[V any](table state.Table[V]) (keys []string) {
	for key := range table.Refs("") {
		keys = append(keys, key)
	}
	return keys
}

// HasAnonymiser reports whether a model names a command that anonymises its copies.
func HasAnonymiser(m *config.Model) bool {
	return slices.ContainsFunc(m.Services, func(svc *config.Service) bool { return len(svc.Anonymise) > 0 })
}
