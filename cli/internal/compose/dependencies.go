package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const attrStartIfUnready = "start_if_unready"

// writeDependencies translates depends_on. Docker does not wait for a dependency to be healthy unless a condition says so, and some projects have a
// dependency that becomes healthy only after its dependent has started.
func (t *translator) writeDependencies(s *service) {
	var names, plain []string
	for _, name := range state.SortedKeys(s.DependsOn) {
		other := t.byName[name]
		if other == nil { // the dependency is optional, or has zero replicas
			continue
		}
		names = append(names, other.name)
		if s.DependsOn[name].Condition != types.ServiceConditionHealthy && !other.isJob {
			plain = append(plain, other.name)
		}
	}
	t.writeAttributeIfNonZero(s.at.withKeys("depends_on"), "depends_on", names)
	if t.project.StartIfUnready && !t.project.FirstTranslation {
		t.writeAttributeIfNonZero(s.at.withKeys("depends_on"), attrStartIfUnready, plain)
	}
}

// omitStartIfUnreadyIfOnlyDiff removes start_if_unready from the model if that is its only difference from the deployed model. So redeploying unchanged
// files changes nothing in a project that an earlier release deployed.
func (t *translator) omitStartIfUnreadyIfOnlyDiff() {
	deployed := t.project.deployed
	if deployed.Model == "" || deployed.Down {
		return
	}
	var text strings.Builder
	var origins []keyPath
	for i, line := range slices.Collect(strings.Lines(t.text.String())) {
		if !strings.HasPrefix(line, attrStartIfUnready+" = ") {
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
