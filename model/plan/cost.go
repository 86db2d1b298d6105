package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file says what the death of nodes, with their disks, costs a system. It composes nothing, so it can try each node of a
// large cluster. stakes.go gathers the facts, and remedy.go says what would help.

// Downtime says what ends the outage of a service. A greater one is worse.
type Downtime int

// Downtimes.
const (
	NoDowntime      Downtime = iota
	UntilSpare               // it starts on another node, or its server gives up a replica
	UntilPromotion           // of a replica
	UntilNewReplica          // a strict server commits nothing without one
	UntilTakeOver            // from a snapshot
	UntilOperator            // a person could let it go on from a copy
	UntilReturn              // of the node
)

// DataLoss says how much of a service's data is gone. A greater one is worse.
type DataLoss int

// Losses of data.
const (
	LosesNothing DataLoss = iota
	LosesWrites           // those since a snapshot
	LosesAll
)

// Fate is what the death of nodes does to one service.
type Fate struct {
	Service string
	Node    string // id of a dead node that causes it
	Passive bool   // it is no program that serves

	Downtime Downtime
	Wait     time.Duration // until a promotion or a take-over
	NoQuorum bool          // no leader would be left to end its downtime
	Stranded bool          // no other node could run it

	Loss DataLoss
	Path string // of the node, if the lost data are there
	// These describe the snapshot that LosesWrites goes back to. One that is only planned has no time, and its interval as Age.
	CopyAt   time.Time
	Age      time.Duration
	IsBackup bool
}

// Cost is the worst that deaths do to a system.
type Cost struct {
	// Down has the fates with the worst Downtime, and Lost those with the worst Loss. Each begins with its gravest.
	Down, Lost []Fate
	Remedy     Remedy
}

// Voters are the members that vote.
type Voters struct {
	Count int
	Up    []string // ids
}

// VotersIn returns the Voters with these ids.
func VotersIn(s *state.State, ids []string) Voters {
	return Voters{Count: len(ids), Up: slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return s.Nodes.At(id).Down })}
}

func (v Voters) holdWithout(dead ...string) bool {
	return len(v.Up)-len(both(v.Up, dead)) > v.Count/2
}

// detection is about how long the cluster takes to notice a death and to act on it.
const detection = 5 * time.Second

// CostOf returns what it costs if these nodes die together.
func (x *Stakes) CostOf(dead ...string) Cost { return x.worst(x.fates(dead)) }

// CostOfAny returns the worst that the death of a single node costs.
func (x *Stakes) CostOfAny() Cost {
	var all []Fate
	for _, id := range x.nodes {
		if len(x.hosted[id]) > 0 || slices.Contains(x.voters.Up, id) {
			all = append(all, x.fates([]string{id})...)
		}
	}
	return x.worst(all)
}

func (x *Stakes) worst(all []Fate) (cost Cost) {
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
	cost.Remedy = x.remedy(cost)
	return cost
}

// death is one case of dead nodes.
type death struct {
	*Stakes
	dead     []string
	then     *state.State
	quorum   bool
	spares   map[string]string // by service: its next node
	newNeeds nodeNeeds         // of the spares
}

func (x *Stakes) deathOf(dead ...string) *death {
	then := WithNodes(x.in.State, func(n state.Node) state.Node {
		n.Down = true
		n.Fenced = true
		return n
	}, dead...)
	return &death{Stakes: x, dead: dead, then: then, quorum: x.voters.holdWithout(dead...), spares: map[string]string{}, newNeeds: nodeNeeds{}}
}

func (x *Stakes) fates(dead []string) (all []Fate) {
	d := x.deathOf(dead...)
	done := map[*config.Service]bool{} // by the first member of a unit
	for _, id := range dead {
		affected := x.hosted[id]
		if !d.quorum {
			affected = slices.Concat(affected, x.services)
		}
		for _, s := range affected {
			if unit := x.placedWith(s); !done[unit[0]] {
				done[unit[0]] = true
				all = append(all, d.fatesOfUnit(unit, id)...)
			}
		}
	}
	return all
}

// fatesOfUnit returns the fates of services that move only together, and so are down for as long as the slowest.
func (d *death) fatesOfUnit(unit []*config.Service, node string) (all []Fate) {
	var slowest Fate
	mustMove := false
	for _, s := range unit {
		if len(d.where[s.Name]) == 0 {
			continue
		}
		f := d.fateOf(s)
		all = append(all, f)
		slowest.Downtime = max(slowest.Downtime, f.Downtime)
		slowest.Wait = max(slowest.Wait, f.Wait)
		mustMove = mustMove || !d.survives(s.Name)
	}
	stranded := mustMove && !d.findSpare(unit)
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

func (d *death) isAlive(id string) bool { return !slices.Contains(d.dead, id) }

func (d *death) survives(service string) bool {
	return slices.ContainsFunc(d.where[service], d.isAlive)
}

// fateOf returns the fate of a service by itself, if there is a leader and room for it.
func (d *death) fateOf(s *config.Service) Fate {
	f := Fate{Service: s.Name, Passive: s.Type == types.Volume || s.IsMirror()}
	isClusterMember := len(d.where[s.Name]) > 1 && slices.Contains(linked(s), s.Name)
	switch {
	case s.Carried: // it shares the fate of its server
	case d.survives(s.Name):
		f.Downtime = d.downtimeOfSurvivor(s)
	case isManaged(s):
		d.followData(s, &f)
	case isClusterMember:
		f.Downtime = UntilReturn
	default:
		f.Downtime = UntilSpare
	}
	fellowsHaveData := isClusterMember && d.survives(s.Name)
	if fellowsHaveData || len(both(d.dead, d.where[s.Name])) == 0 {
		return f
	}
	if f.Path = d.dataPaths[s.Name]; f.Path != "" || d.hasUnmanagedData(s) {
		f.Loss = LosesAll
	}
	return f
}

// downtimeOfSurvivor is for a service whose node lives, but which may need a replica or a leader.
func (d *death) downtimeOfSurvivor(s *config.Service) Downtime {
	server := d.failsOverWith(s)
	replication := d.then.Replication.At(d.in.component(server))
	awaited := replication.Nodes(state.CatchingUp, state.Sync)
	switch {
	case len(both(awaited, d.dead)) > 0:
		return max(UntilSpare, d.downtimeIfStrict(server, replication.Primary))
	case len(awaited) > 0 && d.policy(server).FailsOver(): // its replicas stand in for the lease
	case !d.quorum && d.isLeased(s):
		return UntilReturn
	}
	return NoDowntime
}

// downtimeIfStrict returns how long a server's commits on a node wait for a replica.
func (d *death) downtimeIfStrict(s *config.Service, primary string) Downtime {
	canFollow := func(id string) bool { return id != primary && !d.then.Nodes.At(id).Down }
	switch {
	case !d.policy(s).Strict, slices.ContainsFunc(d.then.Replication.At(d.in.component(s)).Nodes(state.Sync), canFollow):
		return NoDowntime
	case slices.ContainsFunc(d.replicasOf(s).usable(d.nodes), canFollow):
		return UntilNewReplica
	}
	return UntilReturn
}

// followData fills in from which copy a managed service of a dead node goes on, and when.
func (d *death) followData(s *config.Service, f *Fate) {
	server := d.failsOverWith(s)
	policy := d.policy(server)
	best, found := d.then.Copies(d.in.component(s)).Best(func(x state.Copy) bool {
		return x.InReach && x.Replica.HasAll() || x.Loads() || x.Unlisted
	})
	f.Downtime = UntilOperator
	if best.IsReplica() {
		d.spares[s.Name] = best.Node
		if policy.FailsOver() {
			f.Downtime = max(UntilPromotion, d.downtimeIfStrict(server, best.Node))
			f.Wait = detection + cmp.Or(policy.TakeOver, DefaultPromotion)
		}
		return
	}
	if s.IsMirror() { // the states on it go on from their own snapshots
		return
	}
	every, isBackup := d.promisedCopy(s)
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
	d.tryTakeOver(s, f)
}

// tryTakeOver shortens the downtime of a service with a snapshot elsewhere, if it goes on from that without a person.
func (d *death) tryTakeOver(s *config.Service, f *Fate) {
	wait, ever := takeOverAfter(d.policy(s))
	if !ever || d.policy(d.failsOverWith(s)).Replicas > 0 {
		return
	}
	if !d.planned {
		// TakeOverOf would search the whole system for each store. One that holds back the others has the worst fate itself.
		cmd, _, why := takeOverAlone(d.then, d.in.component(s), d.now)
		if why != "" {
			return
		}
		f.CopyAt = d.then.Snapshots.At(state.SnapshotKey(cmd.System, cmd.Service, cmd.Container, cmd.Snapshot)).At
		f.Age = d.now.Sub(f.CopyAt)
	}
	f.Downtime = UntilTakeOver
	f.Wait = 2*detection + wait // the node is fenced first
}

// findSpare gives a unit the first node that could take it, and reports whether there is one. Unlike a repair, it moves no
// other service to make room.
func (d *death) findSpare(unit []*config.Service) bool {
	if slices.ContainsFunc(unit, func(s *config.Service) bool { return d.spares[s.Name] != "" }) { // a replica has its room
		return true
	}
	for _, id := range d.nodes {
		if !d.isAlive(id) || slices.ContainsFunc(unit, func(s *config.Service) bool { return !d.admits(s, id) }) {
			continue
		}
		if needs, fits := d.roomFor(unit, id); fits {
			d.newNeeds.add(id, needs)
			for _, s := range unit {
				d.spares[s.Name] = id
			}
			return true
		}
	}
	return false
}

// admits reports whether the rules of placement let a service go to a node.
func (d *death) admits(s *config.Service, id string) bool {
	if d.dataPaths[s.Name] != "" || !d.in.pinAllows(s.Name, d.info[id].Name) {
		return false
	}
	if d.refusal(s, id) != "" || lackOf(s, d.info[id]) != "" || d.cannotLoad(s, id) != "" {
		return false
	}
	if g := d.bound[s.Name]; g != nil && !g.single {
		isOutOfReach := func(u localUse) bool {
			return u.service == s && d.survives(u.target.Name) && !slices.Contains(d.where[u.target.Name], id)
		}
		if slices.ContainsFunc(g.uses, isOutOfReach) {
			return false
		}
	}
	return !slices.ContainsFunc(d.rivals[s.Name], func(r rival) bool {
		isNear := func(other string) bool {
			domain, has := d.info[other].Attributes[r.attribute]
			return d.isAlive(other) && (other == id || has && domain.Text == d.info[id].Attributes[r.attribute].Text)
		}
		return isNear(d.spares[r.service]) || slices.ContainsFunc(d.where[r.service], isNear)
	})
}

func (d *death) roomFor(unit []*config.Service, id string) (needs map[string]int64, fits bool) {
	needs = map[string]int64{}
	for _, s := range unit {
		for name, amount := range s.Needs {
			needs[name] += amount * int64(d.perNode(s, id))
			if d.taken[id][name]+d.newNeeds[id][name]+needs[name] > d.capacity(id, name) {
				return nil, false
			}
		}
	}
	return needs, true
}
