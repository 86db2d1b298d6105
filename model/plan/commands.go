package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A one-off command cannot move, and must not be repeated. So nothing takes its node or its data away from it, unless a person replaces that data.

// DescribeCommand names a running one-off command for people.
func DescribeCommand(s *state.State, o *state.OneOff) string {
	text := fmt.Sprintf("a one-off command in %s on %s", o.Service, s.NodeName(o.Node))
	if o.By != "" {
		text += ", which " + o.By + " has started,"
	}
	return text
}

// CommandOn returns a one-off command that runs on a node, or nil.
func CommandOn(s *state.State, node string) *state.OneOff {
	for o := range s.Commands("") {
		if o.Node == node && !s.Nodes.At(node).Down {
			return o
		}
	}
	return nil
}

// DescribeCommandsEndedByRestore has a line for each one-off command that uses the data of one of the services.
func DescribeCommandsEndedByRestore(s *state.State, system string, services []string) (lines []string) {
	isRestored := func(key string) bool {
		return slices.Contains(services, s.Instances.At(key).Service) && !s.Instances.At(key).Replicates
	}
	for o := range s.Commands(system) {
		if (isRestored(o.Template) || slices.ContainsFunc(o.DependsOn, isRestored)) && !s.Nodes.At(o.Node).Down {
			lines = append(lines, "the restore ends "+strings.TrimSuffix(DescribeCommand(s, o), ","))
		}
	}
	return lines
}

// CommandsEndedBy returns the one-off commands whose volumes a plan restores or removes, or whose original it replaces. inTheWay is one of them whose
// data the plan would move to another node, or nil.
func CommandsEndedBy(s *state.State, p diff.Plan) (ended []*state.OneOff, inTheWay *state.OneOff) {
	for o := range s.Commands(p.System) {
		var lost []string
		for _, key := range p.Gone {
			if r := s.Instances.At(key); key == o.Template || r.Managed && r.Node == o.Node && !r.Replicates && slices.Contains(o.DependsOn, key) {
				lost = append(lost, r.Service)
			}
		}
		if len(lost) == 0 || s.Nodes.At(o.Node).Down {
			continue
		}
		ended = append(ended, o)
		if slices.ContainsFunc(p.Changes, func(c diff.Change) bool {
			return c.Action == diff.ActMove && c.From == o.Node && slices.Contains(lost, c.Service)
		}) {
			inTheWay = o
		}
	}
	return ended, inTheWay
}
