package plan

import (
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides what the words of "isonomia run SERVICE WORDS" mean.

// AppendsWords reports whether the words are further arguments for a run of the instance. That holds only for the job of an HCL model. Everywhere
// else they replace the command of a one-off instance, as in Docker.
func AppendsWords(s *state.State, r state.Instance) bool {
	return (r.Job || r.IsJob()) && !query.IsComposeProject(intentOfInstance(s, r).Source)
}

// OwnEntrypointWords returns how many words of an instance's command are an entry point that its model sets, and so precede a one-off command.
// known is false if the model does not tell: up to release cb9a0d2, a Compose file's entry point and command were stored as one list.
func OwnEntrypointWords(parse config.Parser, s *state.State, r state.Instance) (words int, known bool) {
	if !r.Spec.Launch.Bare {
		return 0, true
	}
	in := intentOfInstance(s, r)
	m, _ := StoredModel(parse, s, in)
	if m == nil {
		return 0, false
	}
	service := m.Service(r.Service)
	switch {
	case service == nil || service.Run == nil:
		return 0, false
	case service.Run.EntrypointWords == nil:
		return 0, !query.IsComposeProject(in.Source)
	}
	words = *service.Run.EntrypointWords
	return words, words <= len(r.Spec.Command)
}

// intentOfInstance returns the newest deployment that contains an instance.
func intentOfInstance(s *state.State, r state.Instance) state.Intent {
	number := s.Systems.At(r.System).Intent
	if g, kept := s.Generation(r.System, s.InstanceGeneration(r)); kept {
		number = g.Intent
	}
	in, _ := s.Intent(r.System, number)
	return in
}
