package state

import (
	"maps"
	"slices"
)

// ByCluster is Generation.By for a change that no person asked for.
const ByCluster = "isonomia"

// IsAdjustment reports whether a kind of change keeps the deployed model, and so adds a generation to the newest intent.
func IsAdjustment(kind string) bool {
	return slices.Contains([]string{KindRestart, KindRun, KindStop, KindStart, KindScale}, kind)
}

// RunningChange returns the generation for whose end a new change of the given kind has to wait.
//
// A rollback never waits, because it is how people end a bad deployment. Nothing waits for a change that has failed and is being retried, or that
// needs a dead node, since a new deployment may be the remedy. Nor does anything wait for what the cluster does by itself. But a running job is
// always awaited: it may be a migration.
func RunningChange(s *State, system, kind string) (Generation, bool) {
	sys := s.Systems.At(system)
	in, exists := s.Intent(system, sys.Intent)
	newest, _ := s.Generation(system, sys.Generation)
	hasSucceeded := sys.Settled == in.Number
	if !exists || in.Outcome.Final() || kind == KindRollback || IsAdjustment(kind) && (hasSucceeded || in.Kind == KindAuto || in.KeepsRunning) {
		return Generation{}, false
	}
	for _, r := range s.InstancesIn(system, Starting) {
		if g, kept := s.Generation(system, r.First); kept && r.Job && !r.Obsolete {
			return g, true
		}
	}
	if in.Outcome == Stuck || len(AwaitedNodes(s, system)) > 0 {
		return Generation{}, false
	}
	if hasSucceeded {
		return newest, IsAdjustment(newest.Kind) && newest.By != ByCluster
	}
	return firstGenerationOfNewestIntent(s, system), true
}

func firstGenerationOfNewestIntent(s *State, system string) Generation {
	first, _ := s.Generation(system, s.Systems.At(system).Generation)
	for {
		base, kept := s.Generation(system, first.Base)
		if !kept || base.Intent != first.Intent {
			return first
		}
		first = base
	}
}

// AwaitedNodes returns the names of the dead or sick nodes that the newest generation of a system waits for, if it can do nothing more without them.
func AwaitedNodes(s *State, system string) []string {
	if CanSucceed(s, system) == "" {
		return nil
	}
	names := map[string]bool{}
	for r := range unfinishedInstances(s, system) {
		if node := deadNodeAwaitedBy(s, r, map[string]bool{}); node != "" {
			names[s.NodeName(node)] = true
		} else if n := s.Nodes.At(r.Node); r.Phase == Planned && n.MayMissChanges() {
			names[n.Name] = true
		} else if canAdvance(s, r) {
			return nil
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// canAdvance reports whether an unfinished instance is in the middle of a step, or may take its next one.
func canAdvance(s *State, r Instance) bool {
	switch {
	case r.Phase == Prepared || r.Phase == Restored:
		return canBegin(s, r, map[string]bool{})
	case r.Phase == Active && (r.Obsolete || r.Halted != ""):
		return CanStop(s, r) == "" || savable(s, r) == ""
	}
	return true
}

// deadNodeAwaitedBy returns the id of a dead node without which r cannot start: its own, that of its data, or that of a dependency. seen has the keys
// already visited. The gate CanSucceed uses it, so it is part of the log format.
func deadNodeAwaitedBy(s *State, r Instance, seen map[string]bool) string {
	if r.Phase == Lost {
		return r.Node
	}
	if r.Phase != Prepared && r.Phase != Restored || seen[r.Key] {
		return ""
	}
	seen[r.Key] = true
	if node := s.Custody.At(r.CustodyKey()).Node; r.Managed && s.Nodes.At(node).Down {
		return node
	}
	for _, needed := range prerequisites(s, r) {
		if node := deadNodeAwaitedBy(s, needed, seen); node != "" {
			return node
		}
	}
	return ""
}

// CanSucceed is the gate of an intent's success. It is CanSettle, except that a person's change does not wait for a dead node on behalf of services
// that it leaves alone. Otherwise no deployment would succeed until that node returns, and a rollback would undo all of them at once.
func CanSucceed(s *State, system string) string {
	sys := s.Systems.At(system)
	first := sys.Generation
	switch newest, _ := s.Generation(system, sys.Generation); {
	case s.Version < seventhRelease, sys.Settled == sys.Intent && !IsAdjustment(newest.Kind):
		return CanSettle(s, system)
	case sys.Settled != sys.Intent:
		first = firstGenerationOfNewestIntent(s, system).Number
	}
	waitedBefore := func(r Instance) bool {
		return !r.Obsolete && !r.Job && deadNodeAwaitedBy(s, r, map[string]bool{}) != "" && isLeftAloneSince(s, r, first)
	}
	for r, why := range unfinishedInstances(s, system) {
		servesMeanwhile := r.Obsolete && r.Phase == Active && slices.ContainsFunc(s.ServiceInstances(system, r.Service), waitedBefore)
		if !waitedBefore(r) && !servesMeanwhile {
			return why
		}
	}
	return ""
}

// isLeftAloneSince reports whether r is older than the generation first, or only adaptations have changed its service since then. They do that even
// on a dead node, for example when the service's mounted files are released.
func isLeftAloneSince(s *State, r Instance, first uint64) bool {
	for n := first; n <= r.First; n++ {
		g, kept := s.Generation(r.System, n)
		if !kept || g.Kind != KindAdapt && slices.ContainsFunc(g.Added, func(key string) bool { return s.Specs.At(key).Service == r.Service }) {
			return false
		}
	}
	return true
}

// PendingReplacements returns the instances that the cluster has placed by itself, as in a failover, and that do not run yet or have failed. It returns
// none if the system can do nothing more without a dead node.
func PendingReplacements(s *State, system string) (all []Instance) {
	for r := range unfinishedInstances(s, system) {
		if g, _ := s.Generation(system, r.First); g.Kind == KindAdapt && !r.Obsolete && r.Halted == "" && r.Phase != Active && !s.Nodes.At(r.Node).Down {
			all = append(all, r)
		}
	}
	if len(all) == 0 || len(AwaitedNodes(s, system)) > 0 {
		return nil
	}
	return all
}
