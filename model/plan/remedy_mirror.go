package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// awaitsMirror reports whether data would be lost only because the mirror's replica is not in sync yet.
func (x *Stakes) awaitsMirror(lost []Fate) bool {
	isUnmirrored := func(f Fate) bool { return !x.named[f.Service].OnMirror() }
	isBehind := func(replica state.Replica) bool { return !replica.HasAll() }
	replicas := x.in.State.Replication.At(state.MirrorKey(x.in.System)).Replicas
	return len(lost) > 0 && !slices.ContainsFunc(lost, isUnmirrored) && slices.ContainsFunc(replicas, isBehind)
}

// mirrorFor proposes a mirror for stores, if it would fail over, and nothing has to be installed or moved for it. The other
// stores of their node come along, or they would go back in time alone.
func (x *Stakes) mirrorFor(stores []*config.Service) Remedy {
	if len(stores) == 0 || x.voters.Count < leastVoters || x.in.State.Version < state.MirrorVersion {
		return Remedy{}
	}
	home := x.where[stores[0].Name][0]
	isAway := func(s *config.Service) bool { return !slices.Equal(x.where[s.Name], []string{home}) }
	isUnfit := func(s *config.Service) bool { return isAway(s) || !x.takesMirror(s) }
	disk := x.named[state.MirrorService]
	if slices.ContainsFunc(stores, isUnfit) || disk != nil && (!disk.IsMirror() || isAway(disk)) {
		return Remedy{}
	}
	plain := servicesWhere(x.services, func(s *config.Service) bool { return x.isStore(s) && !s.OnMirror() && !s.Replicates() })
	stores = slices.DeleteFunc(slices.Clone(plain), isUnfit)
	if !x.hasPartner(home, stores) {
		return Remedy{}
	}
	r := Remedy{Kind: RemedyMirror, Services: serviceNames(stores)}
	if len(stores) < len(plain) {
		r.Writers = x.writersOf(stores)
	}
	return r
}

// takesMirror reports whether a store is not mirrored, and the parser would let it be, with all data that are used beside it.
func (x *Stakes) takesMirror(store *config.Service) bool {
	return !store.OnMirror() && !slices.ContainsFunc(x.placedWith(store), func(s *config.Service) bool {
		if s.State == nil {
			return false
		}
		isDirectory := types.Of(s.Type).StateDir && !s.Replicates()
		mayRunTwice := s.Exclusive != nil && !*s.Exclusive
		leavesItsDisk := s.OnDemand != nil && s.OnDemand.Stored
		return !s.State.Managed || !isDirectory || mayRunTwice || leavesItsDisk
	})
}

// hasPartner reports whether home and another node could have a mirror with the stores, and run their programs.
func (x *Stakes) hasPartner(home string, stores []*config.Service) bool {
	var unit []*config.Service
	var bytes int64
	for _, s := range stores {
		if !slices.Contains(unit, s) {
			unit = append(unit, x.placedWith(s)...)
		}
		newest, _ := x.in.State.NewestOwn(x.in.component(s), anySnapshot)
		bytes += newest.Size
	}
	isEquipped := func(n state.Node) bool {
		disk, known := diskOf(n)
		return announces(n, state.AttrModules, types.Mirror) && (!known || disk.Free >= budget.MirrorSize(bytes))
	}
	from := x.in.State.Nodes.At(home)
	d := x.deathOf(home)
	return isEquipped(from) && slices.ContainsFunc(x.nodes, func(id string) bool {
		if id == home || !isEquipped(x.in.State.Nodes.At(id)) || x.cannotPair(stores[0], home, id) != "" {
			return false
		}
		_, fits := d.roomFor(unit, id)
		return fits && !slices.ContainsFunc(unit, func(s *config.Service) bool { return !d.admits(s, id) })
	})
}
