package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// describeMove says how the data of old reach its successor r; "" if they do not.
func describeMove(s *state.State, old, r state.InstanceSpec) string {
	held, all := s.Custody.At(r.CustodyKey()), s.Replication.At(r.CustodyKey())
	switch {
	case !r.Managed:
	case r.Carrier != old.Carrier:
		return fmt.Sprintf("its data are dumped, and loaded into %s", describeCarrier(r.Carrier))
	case r.Carrier != "":
		return "its data follow " + r.Guest
	case all.Promoting && all.Primary == r.Node:
		return fmt.Sprintf("the replica on %s is promoted", s.NodeName(r.Node))
	case held.Node != old.Node:
	case !r.Replicates || old.Halted != "" || old.Spec.Timeline != r.Spec.Timeline:
		return "its state moves with it"
	case slices.Contains(all.Nodes(state.Sync), r.Node):
		return fmt.Sprintf("switchover to the replica on %s", s.NodeName(r.Node))
	default:
		return fmt.Sprintf("switchover, once a replica on %s is in sync", s.NodeName(r.Node))
	}
	return ""
}

// tellReplicas adds the changes of replicas and strict, for which no instance restarts.
func (p *Plan) tellReplicas(s *state.State, wanted specs) {
	for _, r := range wanted {
		policy, changes := p.Policies[r.Service]
		if !r.Replicates || !changes {
			continue
		}
		var reasons []string
		was := s.Policy(p.System, r.Service)
		if policy.Replicas != was.Replicas {
			reasons = append(reasons, fmt.Sprintf("replicas changed from %d to %d", was.Replicas, policy.Replicas))
			if !was.Managed {
				reasons[0] = fmt.Sprintf("replicas = %d", policy.Replicas)
			}
		}
		if policy.Strict && !was.Strict {
			reasons = append(reasons, "strict: commits wait while it has no replica")
		} else if was.Strict && !policy.Strict {
			reasons = append(reasons, "it is no longer strict")
		}
		if i := slices.IndexFunc(p.Changes, func(c Change) bool { return c.Service == r.Service }); i >= 0 {
			p.Changes[i].Reasons = append(p.Changes[i].Reasons, reasons...)
		} else if len(reasons) > 0 {
			p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Reasons: reasons})
		}
	}
}
