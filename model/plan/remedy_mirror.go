package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// isOnlyWaitingForMirrorSync reports whether data would be lost only because the mirror's replica is not in sync yet.
func (x *Stakes) isOnlyWaitingForMirrorSync(lost []Fate) bool {
	isUnmirrored := func(f Fate) bool { return !x.named[f.Service].OnMirror() }
	isBehind := func(replica state.Replica) bool { return !replica.HasAll() }
	replicas := x.in.State.Replication.At(state.MirrorKey(x.in.System)).Replicas
	return len(lost) > 0 && !slices.ContainsFunc(lost, isUnmirrored) && slices.ContainsFunc(replicas, isBehind)
}

// suggestMirroredDisk suggests a mirror for volumes and databases if it would fail over, and needs nothing to be installed or moved. It includes the
// other data on their node, which would otherwise go back to a snapshot alone.
func (x *Stakes) suggestMirroredDisk(stores []*config.Service) Remedy {
	if len(stores) == 0 || x.voters.Count < minVotersForFailover {
		return Remedy{}
	}
	home := x.where[stores[0].Name][0]
	isAway := func(s *config.Service) bool { return !slices.Equal(x.where[s.Name], []string{home}) }
	isUnfit := func(s *config.Service) bool { return isAway(s) || !x.canBeMirrored(s) }
	disk := x.named[state.MirrorService]
	if slices.ContainsFunc(stores, isUnfit) || disk != nil && (!disk.IsMirror() || isAway(disk)) {
		return Remedy{}
	}
	plain := query.FilterServices(x.services, func(s *config.Service) bool { return x.hasOwnSnapshots(s) && !s.OnMirror() && !s.Replicates() })
	stores = slices.DeleteFunc(slices.Clone(plain), isUnfit)
	if !x.hasNodeForMirrorReplica(home, stores) {
		return Remedy{}
	}
	r := Remedy{Kind: RemedyMirror, Services: query.ServiceNames(stores)}
	if len(stores) < len(plain) {
		r.Writers = x.namesOfDataWriters(stores)
	}
	return r
}

// canBeMirrored reports whether a volume or database is not mirrored yet, and could be put on a mirror with all data that must share its node.
func (x *Stakes) canBeMirrored(store *config.Service) bool {
	return !store.OnMirror() && !slices.ContainsFunc(x.colocatedServices(store), func(s *config.Service) bool {
		if s.State == nil {
			return false
		}
		isDirectory := types.Of(s.Type).StateDir && !s.Replicates()
		mayRunTwice := s.Exclusive != nil && !*s.Exclusive
		leavesItsDisk := s.OnDemand != nil && s.OnDemand.Stored
		return !s.State.Managed || !isDirectory || mayRunTwice || leavesItsDisk
	})
}

// hasNodeForMirrorReplica reports whether the node home and some other node could both mirror the given data, and run its programs.
func (x *Stakes) hasNodeForMirrorReplica(home string, stores []*config.Service) bool {
	var unit []*config.Service
	var bytes int64
	for _, s := range stores {
		if !slices.Contains(unit, s) {
			unit = append(unit, x.colocatedServices(s)...)
		}
		newest, _ := x.in.State.NewestOwn(x.in.custodyKeyOf(s), snapshots.AnySnapshot)
		bytes += newest.Size
	}
	isEquipped := func(n state.Node) bool {
		disk, known := snapshots.AnnouncedDisk(n)
		return query.NodeAnnounces(n, state.AttrModules, types.Mirror) && (!known || disk.Free >= budget.MirrorSize(bytes))
	}
	from := x.in.State.Nodes.At(home)
	d := x.simulateFailure(home)
	return isEquipped(from) && slices.ContainsFunc(x.nodes, func(id string) bool {
		if id == home || !isEquipped(x.in.State.Nodes.At(id)) || x.whyNodesCannotShareMirror(stores[0], home, id) != "" {
			return false
		}
		_, fits := d.resourcesIfFitting(unit, id)
		return fits && !slices.ContainsFunc(unit, func(s *config.Service) bool { return !d.placementAllows(s, id) })
	})
}
