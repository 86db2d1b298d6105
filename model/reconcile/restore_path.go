package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A restore of one path is no deployment: it adds files to data that stays in use. All errors of this file are of type *Refusal.

// PathRestoreTarget returns the instance whose node has the files into which a single path can be restored.
func PathRestoreTarget(s *state.State, system, service string) (state.Instance, error) {
	r, err := StateInstance(s, system, service)
	if err != nil {
		return r, err
	}
	_, _, isStored := state.InStore(s, r)
	switch {
	case r.IsMirror():
		return r, NoSnapshotsOfMirror(s, system)
	case !types.HasPlainFiles(r.Spec.Type) || r.Replicates:
		return r, NoSingleFiles(r.Service)
	case s.Nodes.At(r.Node).Down:
		return r, &Refusal{Message: fmt.Sprintf("the data of %s is on %s, which is down", r.Service, s.NodeName(r.Node)), Hint: "See isonomia status."}
	case isStored:
		return r, &Refusal{Message: r.Service + " is asleep, and its data exists only as a snapshot", Hint: "Connect to the service to wake it, and try again."}
	}
	if err := snapshots.CheckNoRemoteIn(s, r.Spec.HostPath); err != nil {
		return r, &Refusal{Message: "a restore could damage backups, because " + err.Error()}
	}
	if state.RestsWithData(s, r) {
		return r, nil
	}
	return Custodian(s, system, service)
}

// PathRestoreSource returns the snapshot with the given number, or the one that a whole restore of r would use.
func PathRestoreSource(s *state.State, r state.Instance, generation uint64) (state.Snapshot, error) {
	return chooseSnapshotToRestore(s, r, generation)
}

// NoSingleFiles returns the refusal to restore single files of a database.
func NoSingleFiles(service string) *Refusal {
	return &Refusal{Message: service + " has the files of a database or a repository, which a restore of single files would damage",
		Hint: "Restore all of it by leaving out --path. To get one table back, restore into a temporary project with --from-system."}
}
