package compose

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var constraintPattern = startup.LazyRegexp(`^\s*([\w./-]+)\s*(==|!=|<=|>=|<|>|=)\s*(\S.*?)\s*$`)

// swarmAttributes maps what Docker Swarm knows about a node to the model's attributes. Swarm ignores the case of these keys and of their values.
var swarmAttributes = map[string]string{"node.hostname": "name", "node.role": state.AttrRole, "node.platform.os": state.AttrOS, "node.platform.arch": state.AttrArch}

func (t *translator) writePlacementConstraints(s *service) {
	for _, text := range s.Deploy.Placement.Constraints {
		t.writePlacementConstraint(s.at.withKeys("deploy", "placement", "constraints", text), text)
	}
	if len(s.Deploy.Placement.Preferences) > 0 && s.Deploy.Mode != "global" && s.GetScale() > 1 { // as in Swarm, they choose only among several replicas
		label := strings.TrimPrefix(s.Deploy.Placement.Preferences[0].Spread, "node.labels.")
		t.refusePlacement(s.at.withKeys("deploy", "placement", "preferences"),
			fmt.Sprintf("Remove preferences. To require another %s for each replica, write x-isonomia: {placement: {instances: %d, spread: %s}}.", label, s.GetScale(), label),
			"preferences cannot spread the replicas of "+s.Name)
	}
	at, given := s.placement.at, s.placement.values
	for _, text := range asList(given["constraints"]) {
		t.writePlacementConstraint(at.withKeys("constraints", fmt.Sprint(text)), fmt.Sprint(text))
	}
	if at := at.withKeys("nodes"); s.placement.has("nodes") {
		t.writeBlock(at, "constraint", "", func() {
			t.writeAttribute(at, "attribute", "name")
			t.writeAttribute(at, "value", asList(given["nodes"]))
		})
	}
	if at := at.withKeys("spread"); s.placement.has("spread") {
		t.writeBlock(at, "constraint", "", func() { t.writeAttribute(at, "distinct_property", given["spread"]) })
	}
	if at := at.withKeys("apart_from"); s.placement.has("apart_from") {
		var names []string
		for _, name := range asList(given["apart_from"]) {
			names = append(names, toValidModelName(fmt.Sprint(name)))
		}
		t.writeBlock(at, "anti_affinity", "", func() { t.writeAttribute(at, "services", names) })
	}
}

// writePlacementConstraint translates one placement constraint. It also accepts Docker Swarm's attribute names, such as node.labels.NAME.
func (t *translator) writePlacementConstraint(at keyPath, text string) {
	found := constraintPattern().FindStringSubmatch(text)
	if found == nil {
		t.addError(at, `Write the constraint in the form "zone == a".`, "%q is not a valid constraint", text)
		return
	}
	attribute, value := strings.TrimPrefix(strings.TrimPrefix(found[1], "node.labels."), "engine.labels."), found[3]
	if own, isKnown := swarmAttributes[strings.ToLower(found[1])]; isKnown {
		attribute, value = own, strings.ToLower(value)
	} else if strings.HasPrefix(strings.ToLower(attribute), "node.") {
		t.refusePlacement(at, "Write node.hostname == NAME, node.role == manager, or node.labels.NAME == VALUE for an attribute of nodes.", "a constraint on "+found[1]+" is not supported")
		return
	}
	if strings.ContainsAny(value, `"'`) { // with !=, such a value would exclude no node
		t.refusePlacement(at, "Remove the quotes around the value.", "the value of a constraint cannot have quotes")
	}
	if attribute == state.AttrArch {
		value = normalizeArchitecture(value)
	}
	t.writeBlock(at, "constraint", "", func() {
		t.writeAttribute(at, "attribute", attribute)
		t.writeAttribute(at, "operator", strings.Replace(found[2], "==", "=", 1))
		t.writeAttribute(at, "value", value)
	})
}

// refusePlacement reports a placement rule that cannot be obeyed. It only warns about stored files, which cannot be edited, and which run already.
func (t *translator) refusePlacement(at keyPath, hint, summary string) {
	if t.project.fromCluster {
		t.addWarning(at, hint, "%s", summary)
		return
	}
	t.addError(at, hint, "%s", summary)
}

// hasPlacementRules reports whether the Compose file keeps a service away from some nodes.
func (s *service) hasPlacementRules() bool {
	return len(s.Deploy.Placement.Constraints) > 0 || s.placement.has("constraints") || s.placement.has("nodes")
}
