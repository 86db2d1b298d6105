package reconcile

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the instance and the snapshot that a user's request refers to. All its errors are of type *Refusal.

// StateInstance returns the current (not obsolete) instance that has a service's managed data, whatever its phase.
func StateInstance(s *state.State, system, service string) (state.Instance, error) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Managed {
			return r, nil
		}
	}
	_, err := Custodian(s, system, service)
	return state.Instance{}, err
}

// Custodian returns the instance that owns a service's managed data, provided that it is active or asleep.
func Custodian(s *state.State, system, service string) (state.Instance, error) {
	refusal := &Refusal{Cause: RefusedNotFound, Message: fmt.Sprintf("%s is not deployed in system %s", service, system), Hint: "See isonomia status."}
	for _, r := range s.ServiceInstances(system, service) {
		switch {
		case r.IsMirror():
			return r, NoSnapshotsOfMirror(s, system)
		case !r.Managed:
			return r, noManagedDataError(s, r)
		case r.Obsolete:
		case s.IsLost(r.CustodyKey()):
			return r, dataLostError(r)
		case r.Phase == state.Active || r.Phase == state.Sleeping:
			return r, nil
		default:
			refusal = &Refusal{Cause: RefusedChanging, Message: fmt.Sprintf("%s on %s is %s", service, s.NodeName(r.Node), r.Phase), Hint: "Wait until the service is active; see isonomia status."}
		}
	}
	return state.Instance{}, refusal
}

func noManagedDataError(s *state.State, r state.Instance) error {
	hint := suggest.InLanguage(query.RunsComposeProject(s, r.System), "Isonomia takes snapshots only of volumes. Give the service a named volume.",
		"Isonomia takes snapshots only of services that have a state block. Add a state block to this service in the model.")
	if volumes := slices.DeleteFunc(r.Spec.Launch.Writes(), path.IsAbs); len(volumes) > 0 {
		hint = "Name its volumes: " + strings.Join(volumes, ", ") + "."
	}
	return &Refusal{Message: r.Service + " has no managed state (data that Isonomia snapshots and moves)", Hint: hint}
}

// NoSnapshotsOfMirror returns the refusal for a request that asks for a snapshot of the mirrored disk itself.
func NoSnapshotsOfMirror(s *state.State, system string) error {
	return &Refusal{Cause: RefusedNotFound, Message: state.MirrorService + " is the mirrored disk itself, and has no snapshots of its own",
		Hint: "Specify one of the volumes or databases on that disk: " + cmp.Or(joinMirroredServiceNames(s, system), "see isonomia status") + "."}
}

func joinMirroredServiceNames(s *state.State, system string) string {
	var names []string
	for _, component := range s.Carried(state.MirrorKey(system)) {
		_, service, _ := state.SplitCustodyKey(component)
		names = append(names, service)
	}
	return strings.Join(names, ", ")
}

// KeptSnapshot returns the component's snapshot with the given number, or the newest for 0.
func KeptSnapshot(s *state.State, component string, generation uint64) (state.Snapshot, error) {
	system, service, container := state.SplitCustodyKey(component)
	if state.IsMirror(component) {
		return state.Snapshot{}, NoSnapshotsOfMirror(s, system)
	}
	snap, ok := s.NewestSnapshot(component, nil)
	if generation != 0 {
		snap, ok = s.Snapshots.Get(state.SnapshotKey(system, service, container, generation))
	}
	if ok {
		return snap, nil
	}
	var have []string
	for _, snap := range s.ComponentSnapshots(component) {
		have = append(have, strconv.FormatUint(snap.Generation, 10))
	}
	if len(have) == 0 {
		return snap, &Refusal{Cause: RefusedNotFound, Message: "there is no snapshot of " + service, Hint: "To take a snapshot: isonomia snapshot " + service}
	}
	return snap, &Refusal{Cause: RefusedNotFound, Message: fmt.Sprintf("snapshot %d of %s does not exist, or is no longer kept", generation, service),
		Hint: "Available snapshots: " + strings.Join(have, ", ") + "."}
}

// chooseSnapshotToRestore returns the snapshot that a restore loads. A snapshot that failed its verification is used only if the user gives its number.
func chooseSnapshotToRestore(s *state.State, r state.Instance, generation uint64) (state.Snapshot, error) {
	snap, err := KeptSnapshot(s, r.CustodyKey(), generation)
	if err != nil || generation != 0 {
		return snap, err
	}
	if meant, ok := NewestToRestore(s, r.CustodyKey()); ok {
		snap = meant
	}
	if !snap.Bad() {
		return snap, nil
	}
	hint := "No snapshot of this service has passed verification. To try this snapshot anyway: " + formatRestoreCommand(snap)
	if good, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Proven.IsZero() }); ok {
		hint = fmt.Sprintf("The newest verified snapshot is %d, taken at %s: %s", good.Generation, formatSnapshotTime(good), formatRestoreCommand(good))
	}
	return snap, &Refusal{Hint: hint,
		Message: fmt.Sprintf("snapshot %d, the newest of %s, failed its verification: %s", snap.Generation, r.Service, snap.Verification.Reason)}
}

// chooseSnapshotForTakeOver returns the snapshot with the given number, or else the best available one. If none is usable, the error lists the user's options.
func chooseSnapshotForTakeOver(s *state.State, r state.Instance, generation uint64) (state.Snapshot, error) {
	if generation != 0 || r.IsMirror() {
		return KeptSnapshot(s, r.CustodyKey(), generation)
	}
	copies := s.Copies(r.CustodyKey())
	if best, _ := copies.Best(func(x state.Copy) bool { return x.Loads() || x.Unlisted }); best.Unlisted {
		return state.Snapshot{}, &Refusal{Message: fmt.Sprintf("the newest available data of %s is in a backup, taken at %s", r.Service, formatSnapshotTime(*best.Snapshot)),
			Hint: fmt.Sprintf("To continue from that backup: %s --take-over --system %s", FromBackupCommand(r.Service, best), r.System)}
	} else if best.IsStored() {
		return *s.InStep(best, s.Custody.At(r.CustodyKey()).Node, state.Copy.Loads).Snapshot, nil
	}
	snap, err := chooseSnapshotToRestore(s, r, 0) // called only for its error, which explains why the newest snapshot is unusable
	if s.IsLost(r.CustodyKey()) && !snap.Bad() && !copies.Reaches(snap.ID) {
		return snap, dataLostError(r)
	}
	if len(s.ComponentSnapshots(r.CustodyKey())) == 0 {
		return snap, &Refusal{Cause: RefusedNotFound, Message: "there is no snapshot of " + r.Service, Hint: "Start the service's node again, because only that node has the data."}
	}
	if err == nil && snap.Discarded {
		return snap, &Refusal{Message: fmt.Sprintf("no node that is up has a snapshot of the data of %s: snapshot %d is from before its data was deleted", r.Service, snap.Generation),
			Hint: "To continue from the deleted data anyway: " + formatRestoreCommand(snap) + " --take-over"}
	}
	if err == nil && !snap.Kind().ServesTakeOver() && !s.IsLost(r.CustodyKey()) {
		err = &Refusal{Message: fmt.Sprintf("no node that is up has a usable snapshot of the data of %s: snapshot %d is of the kind %q, which a take-over does not use automatically", r.Service, snap.Generation, snap.Kind()),
			Hint: "To continue from that snapshot anyway: " + formatRestoreCommand(snap) + " --take-over"}
	}
	return snap, err
}

func dataLostError(r state.Instance) error {
	return &Refusal{Message: fmt.Sprintf("the data of %s was lost with its node", r.Service),
		Hint: fmt.Sprintf("Restore a stray snapshot by its number, or restore an exported archive after isonomia snapshots import %s FILE. To start with no data, restore with --empty.", r.Service)}
}

// pointInTimeRequiredError refuses to restore a running server to the end of its WAL archive, which includes the mistake that the user wants to undo.
func pointInTimeRequiredError(s *state.State, r state.Instance) error {
	hint := fmt.Sprintf("Specify a point in time: isonomia restore %s --at TIME --system %s.", r.Service, r.System)
	if asked, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return x.Kind() == state.SnapshotRegular }); ok {
		hint += fmt.Sprintf(" The last snapshot that was explicitly requested is %s@%d, taken at %s.", r.Service, asked.Generation, formatSnapshotTime(asked))
	}
	return &Refusal{Message: fmt.Sprintf("the newest snapshot of %s is its continuous WAL archive, so restoring it would only reproduce the current data", r.Service), Hint: hint}
}

func formatRestoreCommand(x state.Snapshot) string {
	return fmt.Sprintf("isonomia restore %s@%d --system %s", x.Service, x.Generation, x.System)
}

func formatSnapshotTime(x state.Snapshot) string { return x.At.UTC().Format(time.RFC3339) }

// FromBackupCommand returns the command that restores a copy of the kind state.CopyBackup.
func FromBackupCommand(service string, x state.Copy) string {
	return fmt.Sprintf("isonomia restore %s --from-backup latest --remote %s", service, x.Remote)
}
