package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file estimates the downtime and data loss of a system if nodes fail together with their disks. It composes no manifest, so it is fast enough
// to try each node of a large cluster. stakes.go gathers the facts, and remedy.go suggests improvements.

// Downtime classifies a service's outage by the event that ends it. A greater value is worse.
type Downtime int

// Values of Downtime, from no outage to the longest one.
const (
	NoDowntime      Downtime = iota
	UntilSpare               // down until the service starts on another node, or its database server drops a failed replica
	UntilPromotion           // down until a replica becomes the primary
	UntilNewReplica          // down until there is a new replica, without which a strict server commits nothing
	UntilTakeOver            // down until another node continues from a snapshot
	UntilOperator            // down until an operator restarts the service from a copy of its data
	UntilReturn              // down until the failed node comes back
)

// DataLoss says how much of a service's data a node failure destroys. A greater value is worse.
type DataLoss int

// Values of DataLoss, from no loss to the loss of all data.
const (
	LosesNothing DataLoss = iota
	LosesWrites           // the writes since the last snapshot are lost
	LosesAll
)

// Fate describes the downtime and data loss of one service when nodes fail.
type Fate struct {
	Service string
	Node    string // id of a failed node that causes the damage
	Passive bool   // the service is a volume or mirror, not a program that serves clients

	Downtime Downtime
	Wait     time.Duration // time until a replica is promoted, or another node takes over
	NoQuorum bool          // the cluster would have no leader to end the downtime
	Stranded bool          // no other node could run the service

	Loss DataLoss
	Path string // the host path (a mounted directory of the node), if the lost data is in one
	// These fields describe the snapshot that survives if only recent writes are lost. A snapshot that is only planned has no CopyAt, and its
	// interval as Age.
	CopyAt   time.Time
	Age      time.Duration
	IsBackup bool
}

// Cost is the worst downtime and data loss that node failures cause in a system, with a suggested remedy.
type Cost struct {
	// Down has the services with the worst Downtime, and Lost those with the worst Loss. Both start with the most severe case.
	Down, Lost []Fate
	Remedy     Remedy
}

// Voters describes the nodes that vote in Raft.
type Voters struct {
	Count int
	Up    []string // ids of the voters that are up
}

// VotersIn returns the Voters for a list of node ids, looking up which of them are up.
func VotersIn(s *state.State, ids []string) Voters {
	return Voters{Count: len(ids), Up: slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return s.Nodes.At(id).Down })}
}

func (v Voters) haveQuorumWithout(dead ...string) bool {
	return len(v.Up)-len(query.Intersect(v.Up, dead)) > v.Count/2
}

// failureDetectionTime is roughly how long the cluster takes to notice a failed node and to react.
const failureDetectionTime = 5 * time.Second

// CostOf returns the system's downtime and data loss if the given nodes fail at the same time.
func (x *Stakes) CostOf(dead ...string) Cost {
	return x.worstDowntimeAndLoss(x.outcomesIfNodesFail(dead))
}

// CostOfAny returns the worst downtime and data loss that the failure of any single node causes.
func (x *Stakes) CostOfAny() Cost {
	var all []Fate
	for _, id := range x.nodes {
		if len(x.servicesByNode[id]) > 0 || slices.Contains(x.voters.Up, id) {
			all = append(all, x.outcomesIfNodesFail([]string{id})...)
		}
	}
	return x.worstDowntimeAndLoss(all)
}

func (x *Stakes) worstDowntimeAndLoss(all []Fate) (cost Cost) {
	downtime := UntilSpare
	loss := LosesWrites
	for _, f := range all {
		downtime = max(downtime, f.Downtime)
		loss = max(loss, f.Loss)
	}
	for _, f := range all {
		if f.Downtime == downtime {
			cost.Down = append(cost.Down, f)
		}
		if f.Loss == loss {
			cost.Lost = append(cost.Lost, f)
		}
	}
	slices.SortStableFunc(cost.Down, func(a, b Fate) int { return cmp.Compare(b.Wait, a.Wait) })
	slices.SortStableFunc(cost.Lost, func(a, b Fate) int { return cmp.Compare(b.Age, a.Age) })
	cost.Remedy = x.suggestRemedyForNodeFailure(cost)
	return cost
}

type failureScenario struct {
	*Stakes
	dead              []string
	stateAfterFailure *state.State
	quorum            bool
	replacementNodes  map[string]string // the replacement node of each service, by service name
	newNeeds          resourcesByNode   // resources that the replacement instances need
}

func (x *Stakes) simulateFailure(dead ...string) *failureScenario {
	then := WithNodes(x.in.State, func(n state.Node) state.Node {
		n.Down = true
		n.Fenced = true
		return n
	}, dead...)
	return &failureScenario{Stakes: x, dead: dead, stateAfterFailure: then, quorum: x.voters.haveQuorumWithout(dead...), replacementNodes: map[string]string{}, newNeeds: resourcesByNode{}}
}

func (x *Stakes) outcomesIfNodesFail(dead []string) (all []Fate) {
	d := x.simulateFailure(dead...)
	done := map[*config.Service]bool{} // the groups of colocated services that are already handled, keyed by each group's first service
	for _, id := range dead {
		affected := x.servicesByNode[id]
		if !d.quorum {
			affected = slices.Concat(affected, x.services)
		}
		for _, s := range affected {
			if unit := x.colocatedServices(s); !done[unit[0]] {
				done[unit[0]] = true
				all = append(all, d.outcomesOfServiceGroup(unit, id)...)
			}
		}
	}
	return all
}

// outcomesOfServiceGroup returns the outcome for services that can only move together, and so are all down for as long as the slowest one.
func (d *failureScenario) outcomesOfServiceGroup(unit []*config.Service, node string) (all []Fate) {
	var slowest Fate
	mustMove := false
	for _, s := range unit {
		if len(d.where[s.Name]) == 0 {
			continue
		}
		f := d.outcomeOfService(s)
		all = append(all, f)
		slowest.Downtime = max(slowest.Downtime, f.Downtime)
		slowest.Wait = max(slowest.Wait, f.Wait)
		mustMove = mustMove || !d.hasSurvivingInstance(s.Name)
	}
	stranded := mustMove && !d.findReplacementNode(unit)
	noQuorum := !d.quorum && slowest.Downtime != NoDowntime
	if stranded || noQuorum {
		slowest.Downtime = UntilReturn
	}
	if slowest.Downtime >= UntilOperator {
		slowest.Wait = 0
	}
	for i := range all {
		f := &all[i]
		f.Node = node
		f.Stranded = stranded
		f.NoQuorum = noQuorum
		f.Wait = slowest.Wait
		f.Downtime = slowest.Downtime
		if r := d.specs[f.Service]; r.Job || r.Halted != "" || r.Spec.Type == types.Package {
			f.Downtime = NoDowntime
		}
	}
	return all
}

func (d *failureScenario) isNodeAlive(id string) bool { return !slices.Contains(d.dead, id) }

func (d *failureScenario) hasSurvivingInstance(service string) bool {
	return slices.ContainsFunc(d.where[service], d.isNodeAlive)
}

// outcomeOfService returns the outcome for one service alone, assuming that the cluster has a leader and a node with room for it.
func (d *failureScenario) outcomeOfService(s *config.Service) Fate {
	f := Fate{Service: s.Name, Passive: s.Type == types.Volume || s.IsMirror()}
	isClusterMember := len(d.where[s.Name]) > 1 && slices.Contains(query.LinkedServices(s), s.Name)
	switch {
	case s.Carried: // A hosted database has the same outcome as its server.
	case d.hasSurvivingInstance(s.Name):
		f.Downtime = d.downtimeOfSurvivor(s)
	case isHostPath(s) && (s.State.SharedPath || !s.State.Managed): // it follows its containers, which count unsaved files as lost
		f.Downtime = UntilSpare
		return f
	case query.IsManaged(s) && !d.hasOnlyProjectFiles(s):
		d.predictDataRecovery(s, &f)
	case isClusterMember:
		f.Downtime = UntilReturn
	default:
		f.Downtime = UntilSpare
	}
	fellowsHaveData := isClusterMember && d.hasSurvivingInstance(s.Name)
	if fellowsHaveData || len(query.Intersect(d.dead, d.where[s.Name])) == 0 {
		return f
	}
	if f.Path = d.unsavedHostPath(s); f.Path != "" || d.hasUnmanagedData(s) {
		f.Loss = LosesAll
	}
	return f
}

// unsavedHostPath returns a host path to which a service writes, and that has no snapshots, or "".
func (d *failureScenario) unsavedHostPath(s *config.Service) string {
	for _, m := range nodeSpecificMounts(s) {
		v := d.hostPathVolumeOf(m.From)
		if isSaved := v != nil && v.State.Managed && slices.Equal(d.where[v.Name], d.where[s.Name]); !m.ReadOnly && !isSaved {
			return d.in.Model.Redact(m.From)
		}
	}
	return ""
}

// downtimeOfSurvivor returns the downtime of a service whose own node is still up, but which may need a replica or a leader.
func (d *failureScenario) downtimeOfSurvivor(s *config.Service) Downtime {
	server := d.failoverUnitOf(s)
	replication := d.stateAfterFailure.Replication.At(d.in.custodyKeyOf(server))
	awaited := replication.Nodes(state.CatchingUp, state.Sync)
	switch {
	case len(query.Intersect(awaited, d.dead)) > 0:
		return max(UntilSpare, d.downtimeAwaitingReplica(server, replication.Primary))
	case len(awaited) > 0 && d.dataPolicyOf(server).FailsOver(): // A replicated server keeps running without a leader, because its replicas, not a lease, prevent a second primary.
	case !d.quorum && d.stopsWithoutLeader(s):
		return UntilReturn
	}
	return NoDowntime
}

// downtimeAwaitingReplica returns how long a strict server, which commits nothing without a replica, must wait for one. It is NoDowntime for other servers.
func (d *failureScenario) downtimeAwaitingReplica(s *config.Service, primary string) Downtime {
	canFollow := func(id string) bool { return id != primary && !d.stateAfterFailure.Nodes.At(id).Down }
	switch {
	case !d.dataPolicyOf(s).Strict, slices.ContainsFunc(d.stateAfterFailure.Replication.At(d.in.custodyKeyOf(s)).Nodes(state.Sync), canFollow):
		return NoDowntime
	case slices.ContainsFunc(d.replicaPlannerFor(s).usableNodes(d.nodes), canFollow):
		return UntilNewReplica
	}
	return UntilReturn
}

// predictDataRecovery records in f from which replica or snapshot a service on a failed node continues, and when.
func (d *failureScenario) predictDataRecovery(s *config.Service, f *Fate) {
	server := d.failoverUnitOf(s)
	policy := d.dataPolicyOf(server)
	best, found := d.stateAfterFailure.Copies(d.in.custodyKeyOf(s)).Best(func(x state.Copy) bool {
		isInDoubt := x.Remote != "" && drills.DoubtAbout(d.in.State, x.Remote, x.Component) != ""
		return !isInDoubt && (x.InReach && x.Replica.HasAll() || x.Loads() || x.Unlisted)
	})
	f.Downtime = UntilOperator
	if best.IsReplica() {
		d.replacementNodes[s.Name] = best.Node
		if policy.FailsOver() {
			f.Downtime = max(UntilPromotion, d.downtimeAwaitingReplica(server, best.Node))
			f.Wait = failureDetectionTime + cmp.Or(policy.TakeOver, snapshots.DefaultPromotion)
		}
		return
	}
	if s.IsMirror() { // The volumes on the mirror continue from their own snapshots.
		return
	}
	every, isBackup := d.scheduledCopyInterval(s)
	switch {
	case d.planned && every > 0:
		f.Age = every
		f.IsBackup = isBackup
	case found:
		f.CopyAt = best.At
		f.Age = d.now.Sub(best.At)
		f.IsBackup = best.Remote != ""
	default:
		f.Downtime = UntilReturn
		f.Loss = LosesAll
		return
	}
	f.Loss = LosesWrites
	d.predictTakeOver(s, f)
}

// predictTakeOver shortens the downtime in f if another node would automatically continue from the service's snapshot.
func (d *failureScenario) predictTakeOver(s *config.Service, f *Fate) {
	wait, ever := snapshots.TakeOverDelay(d.dataPolicyOf(s))
	if !ever || isHostPath(s) || d.dataPolicyOf(d.failoverUnitOf(s)).Replicas > 0 {
		return
	}
	if !d.planned {
		// Check each volume or database alone, because TakeOverOf would search the whole system each time. One that blocks the others' take-over has
		// the worst outcome itself.
		cmd, _, why := takeOverAlone(d.stateAfterFailure, d.in.custodyKeyOf(s), d.now)
		if why != "" {
			return
		}
		f.CopyAt = d.stateAfterFailure.Snapshots.At(state.SnapshotKey(cmd.System, cmd.Service, cmd.Container, cmd.Snapshot)).At
		f.Age = d.now.Sub(f.CopyAt)
	}
	f.Downtime = UntilTakeOver
	f.Wait = 2*failureDetectionTime + wait // the failed node must first be detected and fenced
}

// findReplacementNode assigns services that move together to the first node that could run them, and reports whether there is one. Unlike a real
// repair, it moves no other service to make room.
func (d *failureScenario) findReplacementNode(unit []*config.Service) bool {
	if slices.ContainsFunc(unit, func(s *config.Service) bool { return d.replacementNodes[s.Name] != "" }) { // The node of a replica has already reserved room for the service.
		return true
	}
	for _, id := range d.nodes {
		if !d.isNodeAlive(id) || slices.ContainsFunc(unit, func(s *config.Service) bool { return !d.placementAllows(s, id) }) {
			continue
		}
		if needs, fits := d.resourcesIfFitting(unit, id); fits {
			d.newNeeds.add(id, needs)
			for _, s := range unit {
				d.replacementNodes[s.Name] = id
			}
			return true
		}
	}
	return false
}

func (d *failureScenario) placementAllows(s *config.Service, id string) bool {
	if d.dataPaths[s.Name] != "" || !d.in.pinAllows(s.Name, d.info[id].Name) {
		return false
	}
	if d.refusal(s, id) != "" || lackOf(s, d.info[id]) != "" || d.reasonNodeCannotLoadData(s, id) != "" {
		return false
	}
	if g := d.bound[s.Name]; g != nil && !g.single {
		isOutOfReach := func(u localUse) bool {
			return u.service == s && d.hasSurvivingInstance(u.target.Name) && !slices.Contains(d.where[u.target.Name], id)
		}
		if slices.ContainsFunc(g.uses, isOutOfReach) {
			return false
		}
	}
	return !slices.ContainsFunc(d.antiAffinityPeers[s.Name], func(r antiAffinityPeer) bool {
		isNear := func(other string) bool {
			domain, has := d.info[other].Attributes[r.attribute]
			return d.isNodeAlive(other) && (other == id || has && domain.Text == d.info[id].Attributes[r.attribute].Text)
		}
		return isNear(d.replacementNodes[r.service]) || slices.ContainsFunc(d.where[r.service], isNear)
	})
}

func (d *failureScenario) resourcesIfFitting(unit []*config.Service, id string) (needs map[string]int64, fits bool) {
	needs = map[string]int64{}
	for _, s := range unit {
		for name, amount := range s.Needs {
			needs[name] += amount * int64(d.instancesPerNode(s, id))
			if d.usedResources[id][name]+d.newNeeds[id][name]+needs[name] > d.nodeResourceCapacity(id, name) {
				return nil, false
			}
		}
	}
	return needs, true
}
