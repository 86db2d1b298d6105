package plan

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds data among snapshots that may have them under another name: see state.DataSet.

// Counterpart returns the data set in a system of source that corresponds to the data of an instance. Within one system the
// volume decides. Another system may call its volumes otherwise, so there a service of the same name goes first.
func Counterpart(source *state.State, system string, to state.InstanceSpec) state.DataSet {
	namesake := state.CustodyKey(system, to.Service, to.Container)
	byVolume := source.DataSetIn(system, to.DataVolume())
	if goesByName := system != to.System && source.Custody.Has(namesake); goesByName || len(byVolume.Names) == 0 {
		return source.DataSetOf(namesake)
	}
	return byVolume
}

// NameAmong returns the name under which snaps have a data set: in the snapshot with a number, or with 0 in the newest.
// Before CopiesVersion each name had numbers of its own, so those of the service that a person has named go first.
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
	leftBackups := source.PolicyOf(holder).NotOffsite // a backup keeps what it had of a former name, however old
	if len(usable) == 0 || leftBackups {
		return cmp.Or(numbered, holder)
	}
	return cmp.Or(numbered, slices.MaxFunc(usable, CompareInHistory).CustodyKey())
}

// CompareInHistory orders the snapshots of a data set, the older first. Clocks decide only what the log does not.
func CompareInHistory(a, b state.Snapshot) int {
	switch {
	case a.CustodyKey() == b.CustodyKey():
		return cmp.Compare(a.Generation, b.Generation)
	case a.Of != 0 && b.Of != 0 && a.Of != b.Of:
		return cmp.Compare(a.Of, b.Of)
	}
	return a.At.Compare(b.At)
}
