package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Lag is how far one replica is behind, as observed by its primary.
type Lag struct {
	Streaming bool          `json:"streaming"`
	Bytes     int64         `json:"bytes"` // bytes of WAL, or of a mirrored disk, that the replica lacks
	Time      time.Duration `json:"time"`
}

// Lags has the lag of each of a server's replicas, by node id. It is nil if the primary has not reported.
type Lags map[string]Lag

// ReplicaTrouble describes what is wrong with a replica. It returns "" if the replica is in sync or catching up.
func ReplicaTrouble(s *state.State, replica state.Replica, lags Lags) string {
	switch lag, observed := lags[replica.Node]; {
	case s.Nodes.At(replica.Node).Down:
		return "the replica's node is down"
	case replica.Problem != "":
		return replica.Problem
	case replica.Difference == state.DifferenceFound:
		return "the replica's data differs from the primary's, and is being saved as snapshots"
	case observed && !lag.Streaming && replica.Status != state.Async:
		return "the replica is not receiving changes from the primary"
	}
	return ""
}

// Failover describes what will happen to a replicated server whose primary's node is down, and reports whether it fails over automatically.
func Failover(s *state.State, component string) (outlook string, automatic bool) {
	heir := state.Heir(s, component)
	if best, _ := s.Replication.At(component).Replica(cmp.Or(reconcile.BestCopies(s, component, nil)...)); best.HasAll() {
		heir = best
	}
	switch name := s.NodeName(heir.Node); {
	case heir.Node == "":
		return "no replica is in sync", false
	case heir.Unproven:
		return "the replica on " + name + " may be missing recent " + diff.WriteNoun(component) + "s", false
	case s.Nodes.At(heir.Node).Down:
		return "the replica that is in sync is on " + name + ", which is down too", false
	case heir.Problem == reconcile.Unconfirmed:
		return "the replica on " + name + " has been down since it was last known to be in sync, so Isonomia does not promote it automatically", false
	case heir.Problem != "":
		return "the replica that is in sync, on " + name + ", is failing too", false
	case !s.PolicyOf(component).FailsOver():
		return "the replica on " + name + " is in sync, but automatic failover is turned off, so you must promote the replica yourself", false
	}
	return "a replica is in sync, and will be promoted when the old primary's lease (its permission to run) has expired", true
}

func (e *problemChecker) checkReplicas(r *state.Instance) {
	if r.OnMirror() && !r.Obsolete {
		e.checkLostCommits(r)
	}
	if !r.Replicates || r.Obsolete {
		return
	}
	if r.Halted != "" {
		e.checkStoppedServer(r)
		return
	}
	all, wanted := e.s.Replication.At(r.CustodyKey()), e.s.PolicyOf(r.CustodyKey()).Replicas
	for _, replica := range all.Replicas {
		if node := e.s.Nodes.At(replica.Node); replica.Problem != "" && replica.Problem != reconcile.Unconfirmed && !node.Down {
			e.addProblem(Problem{Code: ReplicaFailing, System: r.System, Service: r.Service, Node: node.Name, Hint: logsHint(r.InstanceSpec, node.Name),
				Message: withReason("the replica of "+r.Service+" on "+node.Name+" is failing", replica.Problem)})
		}
	}
	for _, id := range e.seen.MisplacedReplicas[r.CustodyKey()] {
		name := e.s.NodeName(id)
		e.addProblem(Problem{Code: ReplicaMisplaced, System: r.System, Service: r.Service, Node: name, Hint: "isonomia plan",
			Message: fmt.Sprintf("the placement rules do not allow the data of %s on the worker node %s, but that node keeps its replica until another node has a replica in sync", r.Service, name)})
	}
	if stale := types.CollationUses(e.s.Nodes.At(all.Primary).Attributes)[r.CustodyKey()].Stale; stale != "" {
		e.addProblem(Problem{Code: CollationChanged, System: r.System, Service: r.Service, Hint: "isonomia exec " + r.Service,
			Message: withReason(r.Service+" now sorts text with a different version of a collation library, so queries that use an index may miss rows until you run REINDEX and REFRESH the collation's version", stale)})
	}
	e.checkLostCommits(r)
	if primary := e.s.Nodes.At(all.Primary); primary.Down {
		if why, automatic := Failover(e.s, r.CustodyKey()); !automatic && wanted > 0 {
			e.addProblem(Problem{Code: FailoverBlocked, System: r.System, Service: r.Service, Since: e.seen.Nodes[primary.ID].GoneSince,
				Message: withReason(r.Service+" waits for its primary on "+primary.Name, why), Hint: takeOverHint(e.s, r)})
		}
		return
	}
	if state.IsUnmountable(e.s, r.CustodyKey()) {
		e.addProblem(unmountableMirrorProblem(e.s, r))
		return
	}
	if all.Failure != "" {
		e.addProblem(failingPrimaryProblem(e.s, r))
		return
	}
	for _, primary := range e.s.ServiceInstances(r.System, r.Service) { // during a move, the running primary is an obsolete instance, not r
		if primary.Node == all.Primary && primary.Phase == state.Active {
			e.checkReplicasInSync(primary, all)
			e.checkMirrorSpace(primary)
			e.checkMirrorComparison(primary, all)
		}
	}
}

// checkStoppedServer reports missing replicas of a server that a user has stopped. No replica can be created until the server runs again.
func (e *problemChecker) checkStoppedServer(r *state.Instance) {
	all, started := e.s.Replication.Get(r.CustodyKey())
	wanted := e.s.PolicyOf(r.CustodyKey()).Replicas
	ready, _ := e.explainMissingReplicas(*r, all, wanted)
	if !started || r.Phase.Alive() || ready >= wanted {
		return
	}
	code := ReplicasMissing
	if ready == 0 {
		code = Unprotected
	}
	e.addProblem(Problem{Code: code, System: r.System, Service: r.Service, Hint: "isonomia start " + r.Service,
		Message: fmt.Sprintf("%s has %d of %d replicas in sync: no new replica is created while the service is stopped", r.Service, ready, wanted)})
}

// failingPrimaryProblem reports a primary that cannot commit, explains whether it will be replaced, and suggests the command to replace it.
func failingPrimaryProblem(s *state.State, r *state.Instance) Problem {
	all, heir := s.Replication.At(r.CustodyKey()), state.Heir(s, r.CustodyKey())
	node, other := s.NodeName(all.Primary), s.NodeName(heir.Node)
	outlook, hint := "", "isonomia promote "+r.Service
	switch reachable := heir.HasAll() && !s.Nodes.At(heir.Node).Down; {
	case reconcile.MayDepose(s, r.CustodyKey()):
		outlook, hint = "a replica will be promoted in its place", "isonomia events"
	case reachable && slices.Contains(all.Suspects, heir.Node):
		outlook = "the primary has just failed on " + other + " too, so Isonomia does not promote that node's replica automatically"
	case reachable && !s.PolicyOf(r.CustodyKey()).FailsOver():
		outlook = "automatic failover is turned off, so you must promote the replica on " + other + " yourself"
	case reachable:
		outlook, hint = "the replica on "+other+" has a problem too", hint+" --dry-run"
	case reconcile.WaitsForAReplica(all):
		outlook, hint = "start "+cmp.Or(other, "that node")+", or continue without the changes that only its replica has", hint+" --to "+node+" --dry-run"
	default:
		outlook, hint = "no running replica is in sync", logsHint(r.InstanceSpec, node)
	}
	return Problem{Code: PrimaryFailing, System: r.System, Service: r.Service, Hint: hint,
		Message: withReason("the primary of "+r.Service+" on "+node+" cannot "+diff.WriteNoun(r.CustodyKey()), all.Failure) + "; " + outlook}
}

// checkLostCommits reports the newest snapshot that was saved from a replica with more commits than its primary, for as long as that snapshot exists.
func (e *problemChecker) checkLostCommits(r *state.Instance) {
	for _, snap := range slices.Backward(e.s.ComponentSnapshots(r.CustodyKey())) {
		if reconcile.HasLostCommits(snap) {
			e.addProblem(Problem{Code: CommitsLost, System: r.System, Service: r.Service, Since: snap.At, Snapshot: snap.Generation, Hint: "isonomia snapshots " + r.Service,
				Message: fmt.Sprintf("%s has lost %ss in a crash: the replica on %s still had those changes, and its data is kept as snapshot %d", r.Service, diff.WriteNoun(r.CustodyKey()), e.s.NodeName(snap.Node), snap.Generation)})
			return
		}
	}
}

// checkReplicasInSync reports a running primary that has fewer replicas in sync than its model asks for.
func (e *problemChecker) checkReplicasInSync(r state.Instance, all state.Replication) {
	policy, lags := e.s.PolicyOf(r.CustodyKey()), e.seen.Lags[r.CustodyKey()]
	ready, gaps := e.explainMissingReplicas(r, all, policy.Replicas)
	_, advances := e.describeMirrorCopying(r, cmp.Or(all.Nodes()...))
	held := e.blockedWritesReason(r)
	isExpected := !slices.ContainsFunc(gaps, func(g shortfall) bool { return !g.expected })
	areOnTheirWay := isExpected && !e.hasFailedOver(r) && (e.wasRecentlyDeployed(r) || advances)
	hasLostSync := held != "" && len(all.Nodes(state.Sync)) > 0
	if ready >= policy.Replicas || areOnTheirWay && !hasLostSync {
		return
	}
	confirms := func(node string) bool { // a replica keeps streaming even if its node's agent is down
		lag, observed := lags[node]
		return lag.Streaming && lag.Bytes == 0 || !e.s.Nodes.At(node).Down && (lag.Streaming || !observed)
	}
	p := Problem{System: r.System, Service: r.Service, Since: gaps[0].since, Hint: gaps[0].hint}
	switch {
	case held != "":
		p.Code = WritesBlocked
		p.Message = held
	case r.IsMirror():
		p.Code = Unprotected
		p.Message = "the mirror has no replica in sync that could take over if " + e.s.NodeName(r.Node) + " failed"
	case ready > 0:
		p.Code, p.Message = ReplicasMissing, fmt.Sprintf("%s has %d of %d replicas in sync", r.Service, ready, policy.Replicas)
	case policy.Strict && !slices.ContainsFunc(all.Nodes(state.CatchingUp, state.Sync), confirms):
		p.Code, p.Message = WritesBlocked, "the commits of "+r.Service+" wait for a replica, because strict is turned on"
	default:
		p.Code, p.Message = Unprotected, "no replica could take over "+r.Service+" if "+e.s.NodeName(r.Node)+" failed"
	}
	p.Message = withReason(p.Message, joinReasons(gaps))
	e.addProblem(p)
}

func (e *problemChecker) wasRecentlyDeployed(r state.Instance) bool {
	in, _ := e.s.Intent(r.System, e.s.Systems.At(r.System).Intent)
	return min(e.seen.Now.Sub(r.At), e.seen.Now.Sub(in.At)) < startGrace
}

func (e *problemChecker) hasFailedOver(r state.Instance) bool {
	g, _ := e.s.Generation(r.System, r.First)
	return g.Intent == e.s.Systems.At(r.System).Intent && e.isRepairGeneration(r.System, r.First)
}

// explainMissingReplicas counts the replicas that could be promoted, and returns a reason for each one that is missing or not in sync.
func (e *problemChecker) explainMissingReplicas(r state.Instance, all state.Replication, wanted int) (ready int, gaps []shortfall) {
	for _, replica := range all.Replicas {
		name := e.s.NodeName(replica.Node)
		logs := logsHint(r.InstanceSpec, name)
		switch trouble := ReplicaTrouble(e.s, replica, e.seen.Lags[r.CustodyKey()]); {
		case e.s.Nodes.At(replica.Node).Down:
			gaps = append(gaps, shortfall{why: name + " is down", since: e.seen.Nodes[replica.Node].GoneSince, hint: membersHint, node: replica.Node})
		case replica.Problem != "":
			gaps = append(gaps, shortfall{why: "the replica on " + name + " is failing", hint: logs, node: replica.Node})
		case trouble == "" && replica.Status == state.Sync:
			ready++
		default:
			progress, _ := e.describeMirrorCopying(r, replica.Node)
			gaps = append(gaps, shortfall{why: "on " + name + ", " + cmp.Or(trouble, progress, "the replica is not in sync yet"), hint: logs, expected: true})
		}
	}
	if len(all.Replicas) < wanted {
		obstacles := e.seen.ReplicaObstacles[r.CustodyKey()]
		for _, why := range obstacles {
			gaps = append(gaps, shortfall{why: why, hint: membersHint})
		}
		if e.countMembers() <= wanted {
			gaps = append(gaps, shortfall{why: fmt.Sprintf("the primary and its replicas need %d nodes, and the cluster has %d", wanted+1, e.countMembers()), hint: membersHint})
		} else if len(obstacles) == 0 {
			gaps = append(gaps, shortfall{why: "no node has been chosen for the replica yet", hint: "isonomia events", expected: true})
		}
	}
	return ready, gaps
}
