package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Several stores of an application are restored from one moment and by one deployment. So all go back, or none does.

// RestoreMates returns those of the requests in with that go into one deployment with first, after first itself.
func RestoreMates(s *state.State, first RestoreRequest, with []RestoreRequest) []RestoreRequest {
	isDeployed := func(req RestoreRequest) bool { // a sleeping service gets its data without waking
		r, err := StateInstance(s, req.System, req.Service)
		return err == nil && r.HasSnapshots() && r.Server() == "" && (r.Phase != state.Sleeping || needsDeployment(s, r))
	}
	all := []RestoreRequest{first}
	if s.Version < state.ApplicationVersion || first.TakeOver || !isDeployed(first) {
		return all
	}
	application := plan.ApplicationOf(s, first.System, first.Service)
	for _, req := range with {
		isRepeated := slices.ContainsFunc(all, func(x RestoreRequest) bool { return x.Service == req.Service })
		if !isRepeated && slices.Contains(application, req.Service) && isDeployed(req) {
			all = append(all, req)
		}
	}
	return all
}

// AtOneMoment gives numbers to those of some RestoreMates that have none: of the cut of the first one's snapshot if that is named,
// and else of the newest cut. A store that is in no cut keeps 0. Its error is a *Refusal.
func AtOneMoment(s *state.State, all []RestoreRequest) ([]RestoreRequest, error) {
	isOpen := func(req RestoreRequest) bool { return req.Generation == 0 }
	if len(all) == 1 || !slices.ContainsFunc(all, isOpen) {
		return all, nil
	}
	chosen := newestCut(s, all)
	if !isOpen(all[0]) {
		var err error
		if chosen, err = namedCut(s, all); err != nil {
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

func componentOf(s *state.State, req RestoreRequest) string {
	r, _ := StateInstance(s, req.System, req.Service) // RestoreMates has found it
	return r.CustodyKey()
}

func newestCut(s *state.State, all []RestoreRequest) []state.Snapshot {
	var first []state.Snapshot
	for _, req := range all {
		_, _, isOfFormerName := FormerSource(s, req)
		if snap, ok := NewestToRestore(s, componentOf(s, req)); ok && !snap.Bad() && !isOfFormerName {
			first = append(first, snap)
		}
	}
	return slices.DeleteFunc(plan.OfOneMoment(s, first), func(x state.Snapshot) bool { return x.Cut.At.IsZero() })
}

func namedCut(s *state.State, all []RestoreRequest) ([]state.Snapshot, error) {
	named, err := KeptSnapshot(s, componentOf(s, all[0]), all[0].Generation)
	if err != nil {
		return nil, err
	}
	var components, services []string
	for _, req := range all {
		components = append(components, componentOf(s, req))
		services = append(services, req.Service)
	}
	whole, found := plan.WholeCut(s, components, func(x state.Snapshot) bool {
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

// Disagreement says how the stores of an application may disagree once some have got these snapshots; "" if they will not.
func Disagreement(s *state.State, sources []state.Snapshot) string {
	ids := map[string]string{}
	var components, stay []string
	for _, x := range sources {
		ids[x.Service] = x.ID
		components = append(components, x.CustodyKey())
	}
	carrier := s.Custody.At(components[0]).Carrier
	for _, r := range plan.StoresOf(s, sources[0].System, sources[0].Service) {
		if ids[r.Service] == "" && r.CustodyKey() != carrier {
			stay = append(stay, r.Service)
		}
	}
	restored := strings.Join(state.SortedKeys(ids), ", ")
	if len(stay) > 0 {
		return fmt.Sprintf("the data of %s is not restored together with the data of %s, so database rows may refer to files that do not exist", strings.Join(stay, ", "), restored)
	}
	isFromElsewhere := func(x state.Snapshot) bool { return !x.Kind().ServesTakeOver() } // its moment is not known
	if len(sources) == 1 || slices.ContainsFunc(sources, isFromElsewhere) || wereReplacedTogether(s, sources) {
		return ""
	}
	if _, agree := plan.WholeCut(s, components, func(x state.Snapshot) bool { return x.ID == ids[x.Service] }); agree {
		return ""
	}
	return fmt.Sprintf("the snapshots of %s were not taken at the same moment, so database rows may refer to files that do not exist", restored)
}

// wereReplacedTogether reports whether one restore has replaced the data of all these snapshots. Nothing ran on any by then.
func wereReplacedTogether(s *state.State, snaps []state.Snapshot) bool {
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

// RunsOnDataToGo reports whether another store of r's application is still in use, though a restore is about to replace it. Its
// programs would write to r's restored data about files that then vanish.
func RunsOnDataToGo(s *state.State, r state.InstanceSpec) bool {
	for other := range s.SystemRefs(r.System) {
		isStopping := other.Obsolete && other.Managed && other.Phase.Alive() && !s.Nodes.At(other.Node).Down
		if isStopping && other.Service != r.Service && s.Custody.At(other.CustodyKey()).Wanted != "" {
			return true
		}
	}
	return false
}
