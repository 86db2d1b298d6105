package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Forecast explains to the user whether the cluster would keep its quorum with q's voters, and what losing the quorum would mean.
func (q Quorum) Forecast() string {
	count := fmt.Sprintf("%d of %d voters would be up, and %d are needed", q.Up, q.Voters, q.Needed())
	switch {
	case q.Voters == 1 && q.Up == 1:
		return "The quorum would hold: the only voter would be up."
	case q.Voters == 1:
		count = "the only voter would be down"
	case q.Spare() >= 0:
		return "The quorum would hold: " + count + "."
	}
	return "The quorum would be lost: " + count + ". The cluster would have no leader, so no service could fail over and nothing could be changed. " +
		"On the remaining nodes, services would keep serving unless they need a lease (a permission that the leader renews)."
}

// WithoutQuorum predicts which of a system's instances keep serving if the nodes that are down in s cost the cluster its quorum.
func WithoutQuorum(s *state.State, system string) diff.Plan {
	p := diff.Plan{System: system, Base: s.Systems.At(system).Generation}
	for _, r := range s.SystemInstances(system) {
		if !r.Answers() {
			continue
		}
		change := diff.Change{Action: diff.ActKeep, Service: r.Service, Node: r.Node, Index: r.ShownIndex(), Reasons: []string{"the instance keeps serving"}}
		if why := stopReasonWithoutQuorum(s, r); why != "" {
			change.Action, change.Reasons = diff.ActStop, []string{why}
		}
		p.Changes = append(p.Changes, change)
		for _, on := range r.DependsOn {
			if d, ok := s.Dependency(on); ok && change.Action == diff.ActKeep && stopReasonWithoutQuorum(s, d) != "" {
				p.Warnings = append(p.Warnings, fmt.Sprintf("%s on %s would run without its dependency %s on %s", r.Label(), s.NodeName(r.Node), d.Service, s.NodeName(d.Node)))
			}
		}
	}
	slices.SortFunc(p.Changes, func(a, b diff.Change) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(s.NodeName(a.Node), s.NodeName(b.Node)))
	})
	return p
}

func stopReasonWithoutQuorum(s *state.State, r state.Instance) string {
	server := r.FailoverKey()
	switch awaited := s.Replication.At(server).Nodes(state.CatchingUp, state.Sync); {
	case s.Nodes.At(r.Node).Down && !state.Leased(s, r):
		return "the instance is not replaced; if its node is only disconnected from the cluster, the instance keeps running on that node"
	case s.Nodes.At(r.Node).Down:
		return "its node is down, and the instance cannot be replaced without a leader"
	case slices.ContainsFunc(awaited, func(node string) bool { return s.Nodes.At(node).Down }):
		return "a replica is down, and the primary cannot " + diff.WriteNoun(server) + " without that replica while the cluster has no leader"
	case len(awaited) > 0 && s.PolicyOf(server).FailsOver() && !r.IsJob(): // the database server keeps serving without a quorum, because its replicas promise not to take over
	case state.Leased(s, r):
		return "its lease (the permission to run) expires, because no leader renews the lease"
	case r.IsJob():
		return "the job's scheduled runs wait until the cluster has a leader"
	}
	return ""
}

// Unstoppable returns a warning for each instance that the plan would stop, but that may keep running because its node is down.
func Unstoppable(s *state.State, p diff.Plan) (warnings []string) {
	keys := slices.Clone(p.Gone)
	for _, halt := range p.Halts {
		if halt.On {
			keys = append(keys, halt.Instance)
		}
	}
	for _, key := range keys {
		if r := s.Instances.At(key); s.Nodes.At(r.Node).Down && mayRunOnUnreachableNode(s, r) {
			warnings = append(warnings, fmt.Sprintf("%s may still be running on %s, which is down: Isonomia stops the instance when that node can be reached again", r.Label(), s.NodeName(r.Node)))
		}
	}
	return warnings
}
