package view

import (
	"github.com/isonomia-mesh/isonomia/internal/text/hint"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Problems returns problems as the API shows them; never nil.
func Problems(s *state.State, problems []health.Problem) []api.Problem {
	out := make([]api.Problem, len(problems))
	for i, p := range problems {
		out[i] = api.Problem{Code: string(p.Code), Severity: string(p.Severity), System: p.System, Service: p.Service, Node: p.Node, Since: p.Since,
			Message: Hinted(s, p.System, p.Message), Hint: Hinted(s, p.System, p.Hint)}
	}
	return out
}

// Hinted adds --system to the commands in a text about a system. The default system is named only if there are others,
// because some commands then insist on a name.
func Hinted(s *state.State, system, text string) string {
	if system == api.DefaultSystem && s.Systems.Len() <= 1 {
		return text
	}
	return hint.ForSystem(system, text)
}
