package state

import "slices"

// A one-off command with an image that is not deployed yet, such as a migration, is the first step of an update. So the update's snapshots are taken
// before that command, and the later deployment of the image keeps them. Since Version 26.

// SavedBeforeCommand is a snapshot from before the first command that has run in an image.
type SavedBeforeCommand struct {
	Package string    `cbor:"1,keyasint"`
	Saved   SavedData `cbor:"2,keyasint"`
}

// SnapshotBeforeCommand returns the oldest snapshot of a component's present data from before a command in one of the packages.
func (s *State) SnapshotBeforeCommand(component string, packages ...string) (Snapshot, bool) {
	system, service, _ := SplitCustodyKey(component)
	for _, before := range s.DataRecords.At(dataRecordKey(system, service)).BeforeCommands {
		snap, kept := s.SavedSnapshot(component, before.Saved)
		if kept && slices.Contains(packages, before.Package) && snap.Timeline == s.Custody.At(component).Timeline {
			return snap, true
		}
	}
	return Snapshot{}, false
}

func recordSavedBeforeCommand(s *State, pkg string, all map[string]SavedData) {
	for _, component := range SortedKeys(all) {
		if _, isSaved := s.SnapshotBeforeCommand(component, pkg); isSaved { // two commands have begun at once
			continue
		}
		system, service, _ := SplitCustodyKey(component)
		editDataRecord(s, system, service, func(record *DataRecord) {
			kept := record.BeforeCommands[max(len(record.BeforeCommands)+1-maxSavedBeforeCommands, 0):]
			record.BeforeCommands = append(slices.Clip(kept), SavedBeforeCommand{pkg, all[component]})
		})
	}
}

// forgetSavedBeforeCommands is called when the data is deleted, or has got another image.
func forgetSavedBeforeCommands(s *State, component string) {
	if system, service, _ := SplitCustodyKey(component); s.DataRecords.At(dataRecordKey(system, service)).BeforeCommands != nil {
		editDataRecord(s, system, service, func(record *DataRecord) { record.BeforeCommands = nil })
	}
}

// endUpdateOfCommands is called just before a system's deployment is recorded as successful.
func endUpdateOfCommands(s *State, system string) {
	saved := s.UpdateUnderWay(system).Saved
	for _, component := range SortedKeys(saved) {
		if saved[component].Required || saved[component].IsBeforeCommand {
			forgetSavedBeforeCommands(s, component)
		}
	}
}
