package reconcile

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides what becomes of the data of undeployed services while nodes are down: it can be taken over, or discarded.

// strandedUndeployed returns a stand-in for the instance of an undeployed service whose data is unreachable, so that its take-over can be planned.
func strandedUndeployed(s *state.State, system, service string) (state.Instance, bool) {
	if slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete }) {
		return state.Instance{}, false
	}
	for component, held := range s.Custody.Prefix(state.CustodyKey(system, service, "")) {
		_, _, container := state.SplitCustodyKey(component)
		r := state.Instance{System: system, Service: service, Container: container, Node: cmp.Or(held.Node, held.From),
			Managed: true, Carrier: held.Carrier, Replicates: s.Replication.Has(component)}
		if holder, stranded := nodeWithUnreachableData(s, r); stranded && holder.Down {
			return r, true
		}
	}
	return state.Instance{}, false
}

// UndeployedToTakeOver returns the undeployed services of a system's last model whose data is on a node that is down. A server stands for its
// databases, and a mirror for its volumes unless it has no second copy.
func UndeployedToTakeOver(parse config.Parser, s *state.State, system string) (services []string) {
	for component, held := range s.Custody.Prefix(system + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		isCovered := held.Server() != "" || state.IsMirror(held.Carrier) && state.Heir(s, held.Carrier).Node != ""
		isBareMirror := state.IsMirror(component) && state.Heir(s, component).Node == ""
		if _, stranded := strandedUndeployed(s, system, service); stranded && !s.IsLost(component) && !isCovered && !isBareMirror {
			services = append(services, service)
		}
	}
	if len(services) == 0 {
		return nil
	}
	last, _ := query.LastModel(s, system)
	m, diags := plan.StoredModel(parse, s, last)
	return slices.DeleteFunc(services, func(name string) bool { return !diags.HasErrors() && m.Service(name) == nil })
}

// IsStillStopping reports whether an undeployed service with data has yet to stop, or may still run on a node that has just gone down. Until then its
// data cannot be deleted.
func IsStillStopping(s *state.State, system string) bool {
	for r := range s.SystemRefs(system) {
		isDeployed := slices.ContainsFunc(s.ServiceInstances(system, r.Service), func(o state.Instance) bool { return !o.Obsolete })
		if r.Managed && !isDeployed && !s.Nodes.At(r.Node).Fenced {
			return true
		}
	}
	return false
}

// Discardable splits components into those that can be discarded together, and the others, each with the reason.
func Discardable(s *state.State, components []string) (ready []string, refused map[string]string) {
	ready, refused = slices.Clone(components), map[string]string{}
	for known := -1; known < len(refused); {
		known = len(refused)
		for _, component := range ready {
			if why := s.CanDiscard(component, ready); why != "" {
				refused[component] = why
			}
		}
		ready = slices.DeleteFunc(ready, func(component string) bool { return refused[component] != "" })
	}
	return ready, refused
}

// MustDeleteDiscarded reports whether the files that a node has of a component are those of discarded data. They are not if new data of that name
// has reached the node meanwhile, as by a restore or as a replica, because that replaces what was there.
func MustDeleteDiscarded(s *state.State, component, node string) bool {
	held, hasNewData := s.Custody.Get(component)
	mayHaveNewData := hasNewData && (snapshots.Hosts(s, node, component) || held.From == node || held.Attempt.From == node)
	return slices.Contains(s.Nodes.At(node).Discards, component) && !mayHaveNewData
}
