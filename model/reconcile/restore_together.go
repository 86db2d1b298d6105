package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file restores several volumes and databases of an application from the same moment, in one deployment, so that either all are restored or none
// is.

// RestoreMates returns the restore request first, followed by those requests in with that can be carried out in the same deployment.
func RestoreMates(s *state.State, first RestoreRequest, with []RestoreRequest) []RestoreRequest {
	isDeployed := func(req RestoreRequest) bool {
		r, err := StateInstance(s, req.System, req.Service)
		return err == nil && r.HasSnapshots() && r.Server() == ""
	}
	all := []RestoreRequest{first}
	if first.TakeOver || !isDeployed(first) {
		return all
	}
	application := query.ApplicationOf(s, first.System, first.Service)
	for _, req := range with {
		isRepeated := slices.ContainsFunc(all, func(x RestoreRequest) bool { return x.Service == req.Service })
		if !isRepeated && slices.Contains(application, req.Service) && isDeployed(req) {
			all = append(all, req)
		}
	}
	return all
}

// AtOneMoment fills in the missing snapshot numbers of a result of RestoreMates. It uses the snapshot group (cut) of the first request's snapshot if
// that has a number, and otherwise the newest group. A service that is in no group keeps 0. Its error is a *Refusal.
func AtOneMoment(s *state.State, all []RestoreRequest) ([]RestoreRequest, error) {
	isOpen := func(req RestoreRequest) bool { return req.Generation == 0 }
	if len(all) == 1 || !slices.ContainsFunc(all, isOpen) {
		return all, nil
	}
	chosen := newestSnapshotGroup(s, all)
	if !isOpen(all[0]) {
		var err error
		if chosen, err = snapshotGroupOfFirstRequest(s, all); err != nil {
			return nil, err
		}
	}
	all = slices.Clone(all)
	for i, req := range all {
		if j := slices.IndexFunc(chosen, func(x state.Snapshot) bool { return x.Service == req.Service }); j >= 0 && isOpen(req) {
			all[i].Generation = chosen[j].Generation
		}
	}
	return all, nil
}

func dataKeyOfRestoreRequest(s *state.State, req RestoreRequest) string {
	r, _ := StateInstance(s, req.System, req.Service) // cannot fail: RestoreMates has found this instance
	return r.CustodyKey()
}

func newestSnapshotGroup(s *state.State, all []RestoreRequest) []state.Snapshot {
	var first []state.Snapshot
	for _, req := range all {
		_, _, isOfFormerName := FormerSource(s, req)
		if snap, ok := NewestToRestore(s, dataKeyOfRestoreRequest(s, req)); ok && !snap.Bad() && !isOfFormerName {
			first = append(first, snap)
		}
	}
	return slices.DeleteFunc(query.OfOneMoment(s, first), func(x state.Snapshot) bool { return x.Cut.At.IsZero() })
}

func snapshotGroupOfFirstRequest(s *state.State, all []RestoreRequest) ([]state.Snapshot, error) {
	named, err := KeptSnapshot(s, dataKeyOfRestoreRequest(s, all[0]), all[0].Generation)
	if err != nil {
		return nil, err
	}
	var components, services []string
	for _, req := range all {
		components = append(components, dataKeyOfRestoreRequest(s, req))
		services = append(services, req.Service)
	}
	whole, found := snapshots.WholeCut(s, components, func(x state.Snapshot) bool {
		if x.Service == named.Service {
			return x.ID == named.ID
		}
		return !x.Bad()
	})
	if !found {
		return nil, &Refusal{Cause: RefusedNotFound,
			Message: fmt.Sprintf("snapshot %d of %s has no matching snapshot, taken at the same moment, in each of these: %s", named.Generation, named.Service, strings.Join(services[1:], ", ")),
			Hint:    "Choose another snapshot, or restore each service by its own snapshot number: see isonomia snapshots."}
	}
	return whole, nil
}

// Disagreement returns a warning if restoring these snapshots may leave an application's volumes and databases inconsistent with each other, or "".
func Disagreement(s *state.State, sources []state.Snapshot) string {
	ids := map[string]string{}
	var components, stay []string
	for _, x := range sources {
		ids[x.Service] = x.ID
		components = append(components, x.CustodyKey())
	}
	carrier := s.Custody.At(components[0]).Carrier
	for _, r := range query.StoresOf(s, sources[0].System, sources[0].Service) {
		if ids[r.Service] == "" && r.CustodyKey() != carrier {
			stay = append(stay, r.Service)
		}
	}
	restored := strings.Join(state.SortedKeys(ids), ", ")
	if len(stay) > 0 {
		return fmt.Sprintf("the data of %s is not restored together with the data of %s, so database rows may refer to files that do not exist", strings.Join(stay, ", "), restored)
	}
	isFromElsewhere := func(x state.Snapshot) bool { return !x.Kind().ServesTakeOver() } // an imported or stray snapshot's moment is unknown
	if len(sources) == 1 || slices.ContainsFunc(sources, isFromElsewhere) || wereReplacedBySameRestore(s, sources) {
		return ""
	}
	if _, agree := snapshots.WholeCut(s, components, func(x state.Snapshot) bool { return x.ID == ids[x.Service] }); agree {
		return ""
	}
	return fmt.Sprintf("the snapshots of %s were not taken at the same moment, so database rows may refer to files that do not exist", restored)
}

// wereReplacedBySameRestore reports whether a single restore replaced the data of all these snapshots. They are then consistent, because all programs had
// stopped.
func wereReplacedBySameRestore(s *state.State, snaps []state.Snapshot) bool {
	restores := map[uint64]bool{}
	for _, x := range snaps {
		next, kept := s.Snapshots.Get(state.SnapshotKey(x.System, x.Service, x.Container, x.Generation+1))
		if !kept || next.Timeline == x.Timeline || state.WasTakenOver(next.Timeline) {
			return false
		}
		restores[next.Of] = true
	}
	return len(restores) == 1
}

// RunsOnDataToGo reports whether another volume or database of r's system is still in use, although a restore is about to replace it. If r started
// now, programs could record files in r's restored data that then disappear.
func RunsOnDataToGo(s *state.State, r state.InstanceSpec) bool {
	for other := range s.SystemRefs(r.System) {
		isStopping := other.Obsolete && other.Managed && other.Phase.Alive() && !s.Nodes.At(other.Node).Down
		if isStopping && other.Service != r.Service && s.Custody.At(other.CustodyKey()).Wanted != "" {
			return true
		}
	}
	return false
}
