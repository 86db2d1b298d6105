package state

import (
	"cmp"
	"slices"
)

// A conversion gives data another component, and their copies stay under the former one, whose keys encrypt them. What lasts
// is the name of their shared volume. Data without one never change their component.

// DataSet is the lasting identity of some data.
type DataSet struct {
	System string
	Volume string   // "": they have only one name
	Names  []string // the components that have or had them, sorted
}

// DataSetOf returns the data set that a component has, or had last.
func (s *State) DataSetOf(component string) DataSet {
	system, _, _ := SplitCustodyKey(component)
	set := s.DataSetIn(system, s.volumeOf(component))
	if i, known := slices.BinarySearch(set.Names, component); !known {
		set.Names = slices.Insert(set.Names, i, component)
	}
	return set
}

// DataSetIn returns the data set of a shared volume. It has no names if there is no record of it.
func (s *State) DataSetIn(system, volume string) DataSet {
	if volume == "" {
		return DataSet{System: system}
	}
	recorded, names := map[string]bool{}, map[string]bool{}
	for component := range s.Custody.Refs(system + "/") {
		recorded[component] = true
	}
	for component := range s.Keys.Refs(system + "/") { // they outlast the snapshots, for the backups
		recorded[component] = true
	}
	for _, x := range s.Snapshots.Refs(system + "/") {
		if x.Volume == volume {
			names[x.CustodyKey()] = true
		} else if x.Service == volume || x.Container == imageServerContainer {
			recorded[x.CustodyKey()] = true
		}
	}
	for r := range s.SystemRefs(system) {
		if r.Managed {
			recorded[r.CustodyKey()] = true
		}
	}
	for component := range recorded {
		if s.volumeOf(component) == volume {
			names[component] = true
		}
	}
	return DataSet{System: system, Volume: volume, Names: SortedKeys(names)}
}

// FormerNames returns the other components under which the same data set has or had copies. Those of a former name include
// the present one.
func (s *State) FormerNames(component string) []string {
	return slices.DeleteFunc(s.DataSetOf(component).Names, func(name string) bool { return name == component })
}

// Has reports whether a snapshot is of these data. A server's name may have gone to other data since.
func (d DataSet) Has(x Snapshot) bool {
	if x.Volume != "" {
		return x.System == d.System && x.Volume == d.Volume
	}
	return slices.Contains(d.Names, x.CustodyKey())
}

// History returns the snapshots of a data set, by name, and oldest first within each.
func (s *State) History(d DataSet) (all []Snapshot) {
	for _, name := range d.Names {
		all = append(all, s.ComponentSnapshots(name)...)
	}
	return slices.DeleteFunc(all, func(x Snapshot) bool { return !d.Has(x) })
}

// DataSetCalled returns the data set that a person means by a service's name, if that has or had a shared volume's data.
func (s *State) DataSetCalled(system, service string) (_ DataSet, ok bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if r.Managed && !r.Obsolete {
			return s.DataSetIn(system, r.DataVolume()), r.DataVolume() != ""
		}
	}
	set := s.DataSetIn(system, cmp.Or(s.volumeOf(CustodyKey(system, service, imageServerContainer)), service))
	return set, len(set.Names) > 0
}

// DeployedHolder returns the instance of the newest generation that has a shared volume's data, or is to get them.
func (s *State) DeployedHolder(d DataSet) (Instance, bool) {
	if d.Volume == "" {
		return Instance{}, false
	}
	for r := range s.SystemRefs(d.System) {
		if r.Managed && !r.Obsolete && r.DataVolume() == d.Volume {
			return *r, true
		}
	}
	return Instance{}, false
}

// InheritedBy returns the deployed service that has a snapshot's data under another name; "" if there is none.
func (s *State) InheritedBy(x Snapshot) string {
	if r, ok := s.DeployedHolder(DataSet{System: x.System, Volume: cmp.Or(x.Volume, s.volumeOf(x.CustodyKey()))}); ok && r.CustodyKey() != x.CustodyKey() {
		return r.Service
	}
	return ""
}

// volumeOf returns the shared volume whose data a component has, or had last; "" if there is none.
func (s *State) volumeOf(component string) string {
	system, service, container := SplitCustodyKey(component)
	if container == volumeContainer {
		return service
	}
	if container != imageServerContainer {
		return ""
	}
	if all, exists := s.Replication.Get(component); exists {
		return all.Volume
	}
	for r := range s.refsUnder(system + "/" + service + "/") {
		if r.Container == container {
			return r.DataVolume()
		}
	}
	if last, ok := s.lastSnapshot(component, func(x Snapshot) bool { return x.Volume != "" }); ok {
		return last.Volume
	}
	return s.volumeInGenerations(component)
}

// volumeInGenerations is volumeOf for a server that only the kept generations know.
func (s *State) volumeInGenerations(component string) (volume string) {
	system, _, _ := SplitCustodyKey(component)
	for _, g := range s.Gens.Refs(system + "/") {
		for _, key := range g.Gone {
			if r := s.Specs.Ref(key); r != nil && r.Replicates && r.CustodyKey() == component {
				volume = r.DataVolume()
			}
		}
	}
	return volume
}

// volumeLabel returns Snapshot.Volume for the snapshots of a component.
func volumeLabel(s *State, component string) string {
	if _, _, container := SplitCustodyKey(component); s.Version < CopiesVersion || container != imageServerContainer {
		return ""
	}
	return s.volumeOf(component)
}

// labelSnapshots completes the snapshots below a prefix that came from an earlier version or a backup, while other records
// still tell their volume.
func labelSnapshots(s *State, prefix string) {
	for _, x := range s.snapshotsBelow(prefix) {
		if x.Volume != "" {
			continue
		}
		if x.Volume = volumeLabel(s, x.CustodyKey()); x.Volume != "" {
			s.Snapshots = s.Snapshots.Set(x.Key(), x)
		}
	}
}

// lastSnapshotNumber counts through all names of a data set, so that a number means one snapshot in its whole history.
func lastSnapshotNumber(s *State, component string) int {
	last := s.Counters.At(snapshotCounter(component))
	if s.Version < CopiesVersion {
		return last
	}
	for _, name := range s.FormerNames(component) {
		last = max(last, s.Counters.At(snapshotCounter(name)))
	}
	return last
}
