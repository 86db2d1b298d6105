package plan

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// RemedyKind is a kind of change that reduces the downtime or data loss (Cost) of a node failure.
type RemedyKind string

// Values of RemedyKind: the changes that can be suggested to a user.
const (
	RemedyRemote    RemedyKind = "remote"    // add a backup remote
	RemedyManagers  RemedyKind = "managers"  // add managers until three of them vote
	RemedyRevive    RemedyKind = "revive"    // bring back a voter that is down
	RemedyVolume    RemedyKind = "volume"    // keep the data in a volume instead of a host path
	RemedyManage    RemedyKind = "manage"    // let Isonomia manage the service's data
	RemedyPlace     RemedyKind = "place"     // allow the service to run on another node
	RemedySnapshot  RemedyKind = "snapshot"  // take the snapshot that the service's snapshot policy promises
	RemedyCopies    RemedyKind = "copies"    // schedule snapshots on other nodes, or more frequent ones
	RemedyTakeOver  RemedyKind = "take_over" // allow an automatic take-over (failover from a snapshot)
	RemedyReplicas  RemedyKind = "replicas"  // add a replica
	RemedyMirror    RemedyKind = "mirror"    // put the data on a mirror (a disk replicated to a second node)
	RemedySync      RemedyKind = "sync"      // wait until the mirror is in sync
	RemedyInstances RemedyKind = "instances" // run the service on two nodes
)

// Remedy is the suggested next step to reduce the downtime or data loss (Cost) of a node failure. The zero value means that none is known.
type Remedy struct {
	Kind     RemedyKind
	Services []string
	Count    int // how many managers to add, or how many copies or replicas to have

	// The following fields describe the snapshot policy that RemedyCopies suggests. Writers is also for RemedyMirror.
	Every      time.Duration
	Freeze     bool     // suggest the setting freeze, because each snapshot would otherwise restart a program
	NoTakeOver bool     // suggest no automatic take-over: with too few voters, its lease would only cause more downtime
	Replaces   bool     // the model already has a snapshot schedule for these services, which may override a new one
	Writers    []string // the programs that write this data; nil if the policy suits the whole system
}

// proposedSnapshotInterval is what RemedyCopies suggests. A shorter interval costs pauses and history, which only the operator can weigh.
const proposedSnapshotInterval = 10 * time.Minute

const minVotersForFailover = 3

// suggestRemedyForNodeFailure suggests a fix for the worst problem: first total data loss, then downtime, then the loss of recent writes.
func (x *Stakes) suggestRemedyForNodeFailure(cost Cost) Remedy {
	if x.isOnlyWaitingForMirrorSync(cost.Lost) {
		return Remedy{Kind: RemedySync}
	}
	if len(cost.Lost) > 0 && cost.Lost[0].Loss == LosesAll {
		if r := x.suggestFixForSingleDataCopy(cost.Lost); r.Kind != "" {
			return r
		}
	}
	if slices.ContainsFunc(cost.Down, func(f Fate) bool { return f.NoQuorum }) || len(cost.Down) > 0 && x.voters.Count < minVotersForFailover {
		return x.suggestFixForLostQuorum()
	}
	if i := slices.IndexFunc(cost.Down, func(f Fate) bool { return f.Stranded && !f.Passive }); i >= 0 {
		return Remedy{Kind: RemedyPlace, Services: []string{cost.Down[i].Service}}
	}
	if stores := x.affectedVolumesAndDatabases(cost.Down); len(stores) > 0 {
		return x.suggestFasterDataFailover(stores, cost.Down[0].Downtime)
	}
	for _, f := range cost.Down {
		s := x.named[f.Service]
		r := x.specs[f.Service]
		if s.Type == types.Process && s.Instances == 1 && !r.Exclusive && r.OnDemand == nil && x.bound[s.Name] == nil {
			return Remedy{Kind: RemedyInstances, Services: []string{s.Name}}
		}
	}
	return Remedy{}
}

func (x *Stakes) suggestFixForLostQuorum() Remedy {
	switch {
	case len(x.voters.Up) < x.voters.Count:
		return Remedy{Kind: RemedyRevive}
	case x.voters.Count < minVotersForFailover:
		missing := minVotersForFailover
		for id, n := range x.in.State.Nodes.Refs("") {
			if n.Server && x.in.State.IsMember(id) {
				missing--
			}
		}
		if missing > 0 { // Suggest managers only if some are missing; existing managers will become voters soon.
			return Remedy{Kind: RemedyManagers, Count: missing}
		}
	}
	return Remedy{}
}

func (x *Stakes) suggestFixForSingleDataCopy(lost []Fate) Remedy {
	stores := x.affectedVolumesAndDatabases(slices.DeleteFunc(slices.Clone(lost), func(f Fate) bool { return f.Path != "" }))
	unprotected := query.FilterServices(stores, func(s *config.Service) bool {
		every, _ := x.scheduledCopyInterval(s)
		return every == 0
	})
	trust := x.dataAccessRules()
	hasOtherNode := slices.ContainsFunc(x.nodes, func(id string) bool {
		mayHold := func(s *config.Service) bool { return trust.Allows(id, x.in.custodyKeyOf(s), HoldCopy) }
		return id != lost[0].Node && x.in.State.Nodes.At(id).Takes() && slices.ContainsFunc(unprotected, mayHold)
	})
	switch {
	case len(unprotected) > 0 && hasOtherNode:
		return x.suggestMoreDataCopies(unprotected)
	case slices.ContainsFunc(unprotected, func(s *config.Service) bool { return !x.dataPolicyOf(s).NotOffsite }):
		return Remedy{Kind: RemedyRemote}
	case len(unprotected) > 0:
		return Remedy{}
	case len(stores) > 0:
		return Remedy{Kind: RemedySnapshot, Services: query.ServiceNames(stores)}
	case lost[0].Path != "":
		return Remedy{Kind: RemedyVolume, Services: []string{lost[0].Service}}
	}
	return Remedy{Kind: RemedyManage, Services: []string{lost[0].Service}}
}

// suggestFasterDataFailover suggests a faster failover for volumes and databases that already have a copy, a leader and a node to move to.
func (x *Stakes) suggestFasterDataFailover(stores []*config.Service, downtime Downtime) Remedy {
	forbidden := query.FilterServices(stores, func(s *config.Service) bool { return x.dataPolicyOf(s).TakeOver < 0 })
	unreplicated := query.FilterServices(stores, func(s *config.Service) bool { return x.dataPolicyOf(x.failoverUnitOf(s)).Replicas == 0 })
	manual := query.FilterServices(unreplicated, func(s *config.Service) bool {
		_, ever := snapshots.TakeOverDelay(x.dataPolicyOf(s))
		return !ever
	})
	rare := query.FilterServices(unreplicated, func(s *config.Service) bool {
		every, _ := x.scheduledCopyInterval(s)
		return every == 0 || every > proposedSnapshotInterval || x.shouldSuggestReplica(s)
	})
	switch {
	case len(forbidden) > 0:
		return Remedy{Kind: RemedyTakeOver, Services: query.ServiceNames(forbidden)}
	case len(manual) > 0:
		return x.suggestMoreDataCopies(manual)
	case downtime == UntilOperator && len(unreplicated) > 0: // The newest copy is too old for an automatic take-over.
		return Remedy{Kind: RemedySnapshot, Services: query.ServiceNames(unreplicated)}
	case downtime == UntilNewReplica && x.dataPolicyOf(stores[0]).Replicas == 1:
		return Remedy{Kind: RemedyReplicas, Services: query.ServiceNames(stores[:1]), Count: 2}
	case len(rare) > 0:
		return x.suggestMoreDataCopies(rare)
	}
	return x.suggestMirroredDisk(unreplicated)
}

// suggestMoreDataCopies suggests a replica or a mirror if possible, or else a snapshot policy at least as strong as each given service's own.
func (x *Stakes) suggestMoreDataCopies(stores []*config.Service) Remedy {
	if i := slices.IndexFunc(stores, x.shouldSuggestReplica); i >= 0 {
		return Remedy{Kind: RemedyReplicas, Services: x.namesOfDataWriters(stores[i : i+1]), Count: 1}
	}
	if r := x.suggestMirroredDisk(stores); r.Kind != "" {
		return r
	}
	r := Remedy{Kind: RemedyCopies, Services: query.ServiceNames(stores), Count: 2, Every: proposedSnapshotInterval, NoTakeOver: x.voters.Count < minVotersForFailover}
	for _, s := range stores {
		policy := x.dataPolicyOf(s)
		r.Count = max(r.Count, policy.Copies)
		r.Every = min(r.Every, cmp.Or(policy.Every, proposedSnapshotInterval))
		r.Replaces = r.Replaces || s.State != nil && s.State.Every > 0
		r.Freeze = r.Freeze || s.Type == types.Process
	}
	if slices.ContainsFunc(x.services, (*config.Service).Replicates) { // For a replicated server the schedule means base backups, so the policy must not apply to the whole system.
		r.Writers = x.namesOfDataWriters(stores)
	}
	return r
}

// shouldSuggestReplica reports whether a volume or database holds PostgreSQL data that a first replica would protect. A PostgreSQL image qualifies
// only if it has the system's only managed data, because other data could become inconsistent with it.
func (x *Stakes) shouldSuggestReplica(s *config.Service) bool {
	if x.dataPolicyOf(s).Replicas > 0 || x.voters.Count < minVotersForFailover {
		return false
	}
	if s.Replicates() {
		return len(x.replicaPlannerFor(s).usableNodes(x.nodes)) > 0
	}
	if slices.ContainsFunc(x.services, func(other *config.Service) bool { return other != s && query.IsManaged(other) }) {
		return false
	}
	programs := query.FilterServices(x.colocatedServices(s), func(m *config.Service) bool { return m.Type != types.Volume })
	if len(programs) != 1 || len(programs[0].Packages) == 0 {
		return false
	}
	image := programs[0].Packages[0]
	name, _, _ := strings.Cut(path.Base(image.Location), ":")
	return image.Registry && name == "postgres"
}

// namesOfDataWriters returns the sorted names of the given volumes and databases, with each volume replaced by a program that writes to it.
func (x *Stakes) namesOfDataWriters(stores []*config.Service) (names []string) {
	for _, s := range stores {
		writers := query.FilterServices(x.colocatedServices(s), func(m *config.Service) bool {
			return m.Run != nil && slices.Contains(m.Run.Launch.Writes(), s.Name)
		})
		names = append(names, append(writers, s)[0].Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// affectedVolumesAndDatabases returns the volumes and databases that appear in fates, sorted by name.
func (x *Stakes) affectedVolumesAndDatabases(fates []Fate) []*config.Service {
	named := map[string]bool{}
	for _, f := range fates {
		named[f.Service] = true
	}
	return query.FilterServices(x.services, func(s *config.Service) bool { return named[s.Name] && x.hasOwnSnapshots(s) })
}
