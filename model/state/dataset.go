package state

import (
	"cmp"
	"slices"
)

// Converting a volume to a replicated database, or back, gives the data a new component name. Old snapshots stay under the former component, whose
// keys encrypt them. Only the name of the shared volume stays the same. Data without a shared volume never changes its component.

// DataSet identifies a service's data across all the component names that it has had.
type DataSet struct {
	System string
	Volume string   // empty if the data is in no shared volume, and so has only one component name
	Names  []string // the components that own or have owned the data, sorted
}

// DataSetOf returns the data set that a component owns, or last owned.
func (s *State) DataSetOf(component string) DataSet {
	system, _, _ := SplitCustodyKey(component)
	set := s.DataSetIn(system, s.sharedVolumeOf(component))
	if i, known := slices.BinarySearch(set.Names, component); !known {
		set.Names = slices.Insert(set.Names, i, component)
	}
	return set
}

// DataSetIn returns the data set of a shared volume. Its Names are empty if State has no record of the volume.
func (s *State) DataSetIn(system, volume string) DataSet {
	if volume == "" {
		return DataSet{System: system}
	}
	if s.Version < eighthRelease {
		return DataSet{System: system, Volume: volume, Names: s.searchNamesOfVolume(system, volume)}
	}
	own := CustodyKey(system, volume, volumeContainer)
	names := slices.Clone(s.DataRecords.At(dataRecordKey(system, volume)).Servers)
	isOwner := func(r Instance) bool { return r.Managed && r.CustodyKey() == own }
	if s.Custody.Has(own) || s.Keys.Has(own) || hasRows(s.Snapshots, own) || slices.ContainsFunc(s.ServiceInstances(system, volume), isOwner) {
		names = append(names, own)
	}
	slices.Sort(names)
	return DataSet{System: system, Volume: volume, Names: names}
}

// searchNamesOfVolume returns DataSet.Names in a State that has no DataRecords.
func (s *State) searchNamesOfVolume(system, volume string) []string {
	names := slices.DeleteFunc(s.knownComponents(system), func(component string) bool { return s.sharedVolumeOf(component) != volume })
	for _, x := range s.Snapshots.Refs(system + "/") {
		if x.Volume == volume {
			names = append(names, x.CustodyKey())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// knownComponents returns the sorted components of a system that have an instance, data, a snapshot or a key.
func (s *State) knownComponents(system string) []string {
	known := map[string]bool{}
	for component := range s.Custody.Refs(system + "/") {
		known[component] = true
	}
	for component := range s.Keys.Refs(system + "/") { // encryption keys outlive the snapshots, because backups need them
		known[component] = true
	}
	for _, x := range s.Snapshots.Refs(system + "/") {
		known[x.CustodyKey()] = true
	}
	for r := range s.SystemRefs(system) {
		if r.Managed {
			known[r.CustodyKey()] = true
		}
	}
	return SortedKeys(known)
}

// FormerNames returns the other component names of the same data set. For a former name, the result includes the current name.
func (s *State) FormerNames(component string) []string {
	return slices.DeleteFunc(s.DataSetOf(component).Names, func(name string) bool { return name == component })
}

// Has reports whether a snapshot belongs to this data set. Comparing names is not enough, because a server's name can be reused for other data.
func (d DataSet) Has(x Snapshot) bool {
	if x.Volume != "" {
		return x.System == d.System && x.Volume == d.Volume
	}
	return slices.Contains(d.Names, x.CustodyKey())
}

// History returns the snapshots of a data set, sorted by component name and then oldest first.
func (s *State) History(d DataSet) (all []Snapshot) {
	for _, name := range d.Names {
		all = append(all, s.ComponentSnapshots(name)...)
	}
	return slices.DeleteFunc(all, func(x Snapshot) bool { return !d.Has(x) })
}

// DataSetCalled returns the data set that a user means by a service name. ok is false unless the service owns or owned a shared volume's data.
func (s *State) DataSetCalled(system, service string) (_ DataSet, ok bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if r.Managed && !r.Obsolete {
			return s.DataSetIn(system, r.DataVolume()), r.DataVolume() != ""
		}
	}
	set := s.DataSetIn(system, cmp.Or(s.sharedVolumeOf(CustodyKey(system, service, imageServerContainer)), service))
	return set, len(set.Names) > 0
}

// DeployedHolder returns the currently deployed instance that owns a shared volume's data, or is about to.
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

// InheritedBy returns the deployed service that now owns the snapshot's data under another component name, or "" if there is none.
func (s *State) InheritedBy(x Snapshot) string {
	if r, ok := s.DeployedHolder(DataSet{System: x.System, Volume: cmp.Or(x.Volume, s.sharedVolumeOf(x.CustodyKey()))}); ok && r.CustodyKey() != x.CustodyKey() {
		return r.Service
	}
	return ""
}

// sharedVolumeOf returns the shared volume whose data a component owns or last owned, or "" if there is none.
func (s *State) sharedVolumeOf(component string) string {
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
	if s.Version < eighthRelease {
		return s.sharedVolumeFromOldGenerations(component)
	}
	for volume, record := range s.DataRecordsOf(system) {
		if slices.Contains(record.Servers, component) {
			return volume
		}
	}
	return ""
}

// sharedVolumeFromOldGenerations finds the shared volume of a database server that appears only in earlier generations of its system.
func (s *State) sharedVolumeFromOldGenerations(component string) (volume string) {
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

// volumeNameForSnapshots returns the value of Snapshot.Volume for a component's snapshots.
func volumeNameForSnapshots(s *State, component string) string {
	if _, _, container := SplitCustodyKey(component); s.Version < fifthRelease || container != imageServerContainer {
		return ""
	}
	return s.sharedVolumeOf(component)
}

// backfillSnapshotVolumes sets Snapshot.Volume on the snapshots under prefix that came from an older version or a backup. It must run while other
// records still name the volume.
func backfillSnapshotVolumes(s *State, prefix string) {
	for _, x := range s.snapshotsBelow(prefix) {
		if x.Volume != "" {
			continue
		}
		if x.Volume = volumeNameForSnapshots(s, x.CustodyKey()); x.Volume != "" {
			s.Snapshots = s.Snapshots.Set(x.Key(), x)
		}
	}
}

// lastSnapshotNumber returns the highest snapshot number used under any name of the component's data set, so that numbers stay unique after a rename.
func lastSnapshotNumber(s *State, component string) int {
	last := s.Counters.At(snapshotCounter(component))
	if s.Version < fifthRelease {
		return last
	}
	for _, name := range s.FormerNames(component) {
		last = max(last, s.Counters.At(snapshotCounter(name)))
	}
	return last
}
