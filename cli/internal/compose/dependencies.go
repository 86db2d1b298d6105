package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const startIfUnready = "start_if_unready"

// dependencies writes what a service waits for. Docker does not wait for the health of a plain dependency, so files rely on a
// dependent to make that dependency healthy.
func (t *translator) dependencies(s *service) {
	var names, plain []string
	for _, name := range state.SortedKeys(s.DependsOn) {
		other := t.byName[name]
		if other == nil { // it is optional, or has no replicas
			continue
		}
		names = append(names, other.name)
		if s.DependsOn[name].Condition != types.ServiceConditionHealthy && !other.isJob {
			plain = append(plain, other.name)
		}
	}
	t.optional(s.at.in("depends_on"), "depends_on", names)
	if t.project.StartIfUnready && !t.project.FirstTranslation {
		t.optional(s.at.in("depends_on"), startIfUnready, plain)
	}
}

// keepDeployedOrder leaves start_if_unready out if the deployed model lacks it and is otherwise the same. So deploying the
// unchanged files of an earlier release's project changes nothing.
func (t *translator) keepDeployedOrder() {
	deployed := t.project.deployed
	if deployed.Model == "" || deployed.Down {
		return
	}
	var text strings.Builder
	var origins []place
	for i, line := range slices.Collect(strings.Lines(t.text.String())) {
		if !strings.HasPrefix(line, startIfUnready+" = ") {
			text.WriteString(line)
			origins = append(origins, t.origins[min(i, len(t.origins)-1)])
		}
	}
	source := func(model []byte) state.Source { return state.Source{Files: map[string][]byte{ModelFile: model}} }
	if plan.IsSameTranslation(source(syntax.Format([]byte(text.String()))), source([]byte(deployed.Model))) {
		t.text.Reset()
		t.text.WriteString(text.String())
		t.origins = origins
	}
}
