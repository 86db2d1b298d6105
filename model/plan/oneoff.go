package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides what the words of "isonomia run SERVICE WORDS" mean, and where they run.

// ChooseOneOff returns the container for a one-off command, given the instances that its service would get. why says what keeps it from running.
func ChooseOneOff(s *state.State, m *config.Model, instances []state.InstanceSpec) (o state.OneOff, why string) {
	why = "the service has no such instance"
	for _, r := range instances {
		if why = whyOneOffCannotRun(s, r); why != "" {
			continue
		}
		o.InstanceSpec, o.Halted = r, ""
		if run := m.Service(r.Service).Run; run != nil && run.EntrypointWords != nil {
			o.EntrypointWords = min(*run.EntrypointWords, len(r.Spec.Command))
		}
		break
	}
	return o, why
}

func whyOneOffCannotRun(s *state.State, r state.InstanceSpec) string {
	if s.Nodes.At(r.Node).Down {
		return fmt.Sprintf("its node %s is down", s.NodeName(r.Node))
	}
	isHere := func(volume state.Instance) bool { return volume.Node == r.Node && volume.Phase == state.Active }
	for _, b := range r.Spec.Launch.Binds.List() {
		if b.Shared != "" && !slices.ContainsFunc(s.ServiceInstances(r.System, b.Shared), isHere) {
			return fmt.Sprintf("it would run on %s, which does not have %s at the moment", s.NodeName(r.Node), b.Shared)
		}
	}
	return ""
}

// preferLikelyNodes applies Compose.Likely.
func (c *composer) preferLikelyNodes() {
	if len(c.in.Likely) == 0 {
		return
	}
	deployed := maps.Clone(c.previous)
	for _, r := range c.in.Likely {
		if len(deployed[r.Service]) == 0 && r.Index == 0 {
			c.previous[r.Service] = append(c.previous[r.Service], r.Node)
		}
	}
}

// OnlyAdds reports whether a plan leaves every deployed program as it is, apart from restarts and the runs of jobs.
func OnlyAdds(s *state.State, p diff.Plan) bool {
	return !slices.ContainsFunc(p.Gone, func(key string) bool {
		old := s.Specs.At(key)
		isRestarted := func(r state.InstanceSpec) bool { return r.Slot() == old.Slot() && isSameContainer(r, old) }
		return !old.Job && !slices.ContainsFunc(p.Added, isRestarted)
	})
}

// AppendsWords reports whether the words are further arguments for a run of the instance. That holds only for the job of an HCL model. Everywhere
// else they replace the command of a one-off instance, as in Docker.
func AppendsWords(s *state.State, r state.Instance) bool {
	return (r.Job || r.IsJob()) && !query.IsComposeProject(intentOfInstance(s, r).Source)
}

// TakesOneOff reports whether "isonomia run" can start a copy of an instance with another command.
func TakesOneOff(s *state.State, r state.Instance) bool {
	return types.Runs(r.Spec.Type) && !AppendsWords(s, r)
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
