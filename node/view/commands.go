package view

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func oneOffs(s *state.State, system string) (all []api.OneOffStatus) {
	for _, end := range s.CommandEnds.Prefix(system + "/") {
		all = append(all, api.OneOffStatus{Service: end.Service, Node: s.NodeName(end.Node), By: end.By, Since: end.Since,
			Exit: &api.Exit{Code: end.Exit.Code, At: end.Exit.At}, Reason: Prepare(s, system, end.Exit.Reason), Unattended: !end.WasSeen})
	}
	for o := range s.Commands(system) {
		shown := api.OneOffStatus{Service: o.Service, Node: s.NodeName(o.Node), By: o.By, Since: o.Since}
		if s.Nodes.At(o.Node).Down {
			shown.Exit, shown.Reason, shown.Unattended = &api.Exit{Code: state.ExitUnknown}, "its node is down", true
		}
		all = append(all, shown)
	}
	return all
}

// DescribeTask names what the cluster still does for an accepted command, or returns "".
func DescribeTask(k state.Task) string {
	switch {
	case k.Deletion != nil:
		return "the deletion of data that " + k.By + " has asked for"
	case k.Import != nil:
		return "the import of host paths that " + k.By + " has asked for"
	}
	return ""
}
