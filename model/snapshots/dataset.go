package snapshots

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the snapshots of data that may have been stored under another service name: see state.DataSet.

// Counterpart returns the data set of a system in source that corresponds to the data of the instance to. Within one system, it is found by the
// volume's name. Another system may name its volumes differently, so there a service of the same name is preferred.
func Counterpart(source *state.State, system string, to state.InstanceSpec) state.DataSet {
	namesake := state.CustodyKey(system, to.Service, to.Container)
	byVolume := source.DataSetIn(system, to.DataVolume())
	if goesByName := system != to.System && source.Custody.Has(namesake); goesByName || len(byVolume.Names) == 0 {
		return source.DataSetOf(namesake)
	}
	return byVolume
}

// NameAmong returns the component name under which snaps hold a data set: that of the snapshot with the number generation, or of the newest one for
// 0. Before CopiesVersion each name had its own numbers, so the service that the user has named is preferred.
func NameAmong(source *state.State, set state.DataSet, snaps []state.Snapshot, service string, generation uint64) string {
	var usable []state.Snapshot
	numbered := ""
	for _, x := range snaps {
		if !set.Has(x) {
			continue
		}
		if x.Generation == generation && (numbered == "" || x.Service == service) {
			numbered = x.CustodyKey()
		}
		if x.Kind().ServesTakeOver() {
			usable = append(usable, x)
		}
	}
	holder := set.Names[max(slices.IndexFunc(set.Names, source.Custody.Has), 0)]
	leftBackups := source.PolicyOf(holder).NotOffsite // a backup keeps the snapshots of a former name, however old they are
	if len(usable) == 0 || leftBackups {
		return cmp.Or(numbered, holder)
	}
	return cmp.Or(numbered, slices.MaxFunc(usable, CompareInHistory).CustodyKey())
}

// CompareInHistory orders the snapshots of a data set, oldest first. It compares times only if the Raft log does not give the order.
func CompareInHistory(a, b state.Snapshot) int {
	switch {
	case a.CustodyKey() == b.CustodyKey():
		return cmp.Compare(a.Generation, b.Generation)
	case a.Of != 0 && b.Of != 0 && a.Of != b.Of:
		return cmp.Compare(a.Of, b.Of)
	}
	return a.At.Compare(b.At)
}
