package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// Lags returns the replication lag that each primary reports for its replicas, by the key of the replicated data (custody key).
func Lags(s *state.State, seen map[string]agent.Observation) map[string]health.Lags {
	all := map[string]health.Lags{}
	for key, o := range seen {
		if o.Lags == nil {
			continue
		}
		if r := s.Instances.At(key); isPrimary(s, r) {
			all[r.CustodyKey()] = *o.Lags
		}
	}
	return all
}

func isPrimary(s *state.State, r state.Instance) bool {
	return r.Replicates && s.Replication.At(r.CustodyKey()).Primary == r.Node && (r.Phase.Alive() || r.Phase == state.Lost)
}

func systemReplicas(s *state.State, system string, seen map[string]agent.Observation) (out []api.Replica) {
	for component, all := range s.Replication.Prefix(system + "/") {
		lags := Lags(s, seen)[component]
		for _, x := range all.Replicas {
			out = append(out, describeReplica(s, component, x, lags, observedMirror(s, component, seen)))
		}
	}
	slices.SortFunc(out, func(a, b api.Replica) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node))
	})
	return out
}

// observedMirror returns a mirror's status as its primary reported it. It returns nil if the data is not a mirror, or there is no report.
func observedMirror(s *state.State, component string, seen map[string]agent.Observation) *health.Mirror {
	system, service, _ := state.SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if isPrimary(s, r) {
			return seen[r.Key].Mirror
		}
	}
	return nil
}

func describeReplica(s *state.State, component string, x state.Replica, lags health.Lags, mirror *health.Mirror) api.Replica {
	out := api.Replica{Node: s.NodeName(x.Node), Status: string(x.Status), Port: x.Port, Reason: health.ReplicaTrouble(s, x, lags), Condition: api.ConditionDeploying}
	out.System, out.Service, _ = state.SplitCustodyKey(component)
	out.Mirror = state.IsMirror(component)
	out.Compared = s.Replication.At(component).Compared
	if mirror != nil && mirror.Comparison != nil {
		out.PercentCompared = new(int(100 * mirror.Comparison.Done / max(mirror.Size, 1)))
	}
	if lag := lags[x.Node]; lag.Streaming {
		out.Lag = &api.ReplicaLag{Bytes: lag.Bytes, Seconds: lag.Time.Seconds()}
	}
	switch {
	case s.Nodes.At(x.Node).Down:
		out.Condition = api.ConditionDown
	case out.Reason != "":
		out.Condition = api.ConditionDegraded
	case x.Status == state.Sync:
		out.Condition = api.ConditionReady
	case mirror != nil && out.Lag != nil:
		out.PercentCopied = new(mirror.PercentCopied(lags[x.Node]))
		out.Reason = fmt.Sprintf("%d%% copied, %s left to check or copy; no failover until then", *out.PercentCopied, units.Bytes(out.Lag.Bytes))
	case state.IsUnmountable(s, component) && state.UntriedCopy(s, component) != x.Node:
		out.Reason = "this replica also failed when it was tried as the primary"
	case x.Whole:
		out.Reason = "the replica has every " + diff.WriteNoun(component) + ", and can still be promoted"
	case x.Unproven && x.Status != state.Async:
		out.Reason = "the replica has not been confirmed to be in sync since the cluster was rebuilt"
	case lags != nil && out.Lag == nil:
		out.Reason = "the replica is not streaming yet"
	}
	return out
}

// describeWaitForPrimary explains what will happen to a lost instance whose data is in a replicated server. It returns "" if no replica is involved.
func describeWaitForPrimary(s *state.State, r state.Instance) string {
	switch all := s.Replication.At(r.CustodyKey()); {
	case r.Carrier != "":
		_, server, _ := state.SplitCustodyKey(r.Carrier)
		return "its data moves wherever " + server + " moves"
	case all.Promoting && all.Primary != r.Node:
		return "the replica on " + s.NodeName(all.Primary) + " is being promoted"
	case s.PolicyOf(r.CustodyKey()).Replicas > 0 && s.Nodes.At(all.Primary).Down:
		outlook, _ := health.Failover(s, r.CustodyKey())
		return outlook
	}
	return ""
}

func DrainedReplicas(s *state.State, system string) (all []api.DrainedReplica) {
	for _, r := range plan.DrainedReplicas(parsed.Model, s, system) {
		all = append(all, api.DrainedReplica{Service: r.Service, Node: s.NodeName(r.Node), Stays: r.Stays, Message: r.Message})
	}
	return all
}
