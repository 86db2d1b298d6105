package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// promoteAfter returns how long a primary's node must have been fenced before a promotion. That loses nothing, so the
// time until the fence counts towards the policy's wait.
func promoteAfter(p state.StatePolicy) time.Duration {
	const untilFence, least = 7 * time.Second, 100 * time.Millisecond
	return max(cmp.Or(p.TakeOver, snapshots.DefaultPromotion)-untilFence, least)
}

// mayLose returns the greatest age of a snapshot for an automatic takeover, if the policy has a schedule. It allows for
// one failed snapshot.
func mayLose(p state.StatePolicy, wait time.Duration) time.Duration {
	return 2*p.Every + wait + time.Minute
}

// TakeOverOf returns the command that lets a component's state continue from a copy, and how long its node must be
// fenced first. If no takeover is possible, why is the reason, as text for people.
//
// The stores of an application that were on one node leave it together, and from one moment.
func TakeOverOf(s *state.State, key string, now time.Time) (cmd state.TakeOver, wait time.Duration, why string) {
	if cmd, wait, why = takeOverAlone(s, key, now); why != "" {
		return cmd, wait, why
	}
	isUsable := func(x state.Copy) bool {
		policy := s.PolicyOf(x.Component)
		own, ever := snapshots.TakeOverDelay(policy)
		isRecent := policy.Every == 0 || now.Sub(x.At) <= mayLose(policy, own)
		return ever && isRecent && loadsUnasked(policy)(x)
	}
	best, _ := s.Copies(key).Best(loadsUnasked(s.PolicyOf(key)))
	for _, mate := range query.StoresOf(s, cmd.System, cmd.Service) {
		isBeside := mate.Service != cmd.Service && !mate.Replicates && s.Custody.At(mate.CustodyKey()).Node == cmd.Node
		if !isBeside || !mustComeAlong(s, mate) {
			continue
		}
		_, its, why := takeOverAlone(s, mate.CustodyKey(), now)
		if why != "" {
			return state.TakeOver{}, 0, fmt.Sprintf("the service can fail over only together with %s, which cannot fail over: %s", mate.Service, why)
		}
		wait = max(wait, its)
	}
	cmd.Snapshot = s.InStep(best, cmd.Node, isUsable).Snapshot.Generation
	return cmd, wait, ""
}

// mustComeAlong reports whether the other stores of r's application wait rather than go back in time without it.
func mustComeAlong(s *state.State, r state.Instance) bool {
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	if s.PolicyOf(r.CustodyKey()).SecondCopy {
		return true
	}
	return query.IsComposeProject(in.Source) && snapshots.TakesOverBySchedule(s, r)
}

func takeOverAlone(s *state.State, key string, now time.Time) (cmd state.TakeOver, wait time.Duration, why string) {
	system, service, container := state.SplitCustodyKey(key)
	c := s.Custody.At(key)
	holder := cmp.Or(c.Node, c.From)
	n, member := s.Nodes.Get(holder)
	policy := s.Policy(system, service)
	wait, ever := snapshots.TakeOverDelay(policy)
	switch {
	case !s.Custody.Has(key):
		return cmd, 0, "the service has no data yet"
	case !member || !n.Down:
		return cmd, 0, "a failover needs a node that is marked down, and the service's node is up"
	case policy.HostPath != "":
		return cmd, 0, "the host path " + policy.HostPath + " exists only on the node that is down"
	case c.Node == "" && s.Copies(key).Reaches(c.Snapshot):
		return cmd, 0, "the service's data is already moving"
	case state.IsMirror(c.Carrier):
		return cmd, 0, "the service's data fails over together with the mirrored disk"
	case c.Carrier != "":
		return cmd, 0, "the service's data fails over together with its database server"
	case !ever && policy.TakeOver < 0:
		return cmd, 0, "the service's setting take_over is \"never\""
	case policy.Replicas > 0 || state.Heir(s, key).HasAll():
		return cmd, 0, "only a replica that is in sync can replace the primary"
	case !ever:
		return cmd, 0, "the service has no snapshot schedule (the setting every) with copies on other nodes" + byHand(s, key, holder)
	case !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete && r.Managed && r.Container == container }):
		return cmd, 0, "the service is not deployed"
	case state.BindingTerm(s, state.LeaseKey(system, service), holder) == state.Unlimited:
		return cmd, 0, "the service runs without a lease (a time-limited permission to run), so it may still be running on the unreachable node" + byHand(s, key, holder)
	}
	if path := hostPathPinningService(s, system, service, holder); path != "" {
		return cmd, 0, "the service, or another that must share its node, needs the host path " + path + ", which exists only on the node that is down"
	}
	copies := s.Copies(key)
	best, ok := copies.Best(loadsUnasked(policy))
	snap := best.Snapshot
	switch age := now.Sub(snap.At); {
	case !ok && slices.ContainsFunc(copies, func(x state.Copy) bool { return x.InReach && x.Snapshot.Bad() }):
		return cmd, 0, "the service's snapshots on other nodes have failed their verification"
	case !ok:
		return cmd, 0, "no other node that is up has a snapshot of the service"
	case policy.Every > 0 && age > mayLose(policy, wait):
		return cmd, 0, fmt.Sprintf("the newest usable snapshot on another node was taken at %s, and is older than twice the snapshot interval", snap.At.UTC().Format(time.RFC3339))
	case !n.Fenced:
		return cmd, 0, "the cluster is still waiting to see whether the node comes back"
	}
	return state.TakeOver{System: system, Service: service, Container: container, Node: holder, Epoch: n.Epoch, Snapshot: snap.Generation, At: now}, wait, ""
}

// byHand continues a reason against an automatic takeover with what a person can do.
func byHand(s *state.State, key, holder string) string {
	if _, ok := s.Copies(key).Best(state.Copy.Loads); !ok {
		return "; no other node that is up has a usable snapshot of the service, so start " + s.NodeName(holder) + " again"
	}
	system, service, _ := state.SplitCustodyKey(key)
	stranded := 0
	for component, held := range s.Custody.Refs(system + "/") {
		if held.Node != holder || held.Server() != "" {
			continue
		}
		if _, hasCopy := s.Copies(component).Best(state.Copy.Loads); hasCopy {
			stranded++
		}
	}
	if stranded > 1 {
		return "; to fail over by hand: isonomia restore --take-over"
	}
	return "; to fail over by hand: isonomia restore " + service + " --take-over"
}

// loadsUnasked accepts the copies for an automatic take-over. A backup counts only where a schedule limits its age.
func loadsUnasked(p state.StatePolicy) func(state.Copy) bool {
	return func(x state.Copy) bool { return x.Loads() && (x.Kind != state.CopyBackup || p.Every > 0) }
}
