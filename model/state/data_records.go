package state

import (
	"iter"
	"slices"
	"strings"
)

// Data outlives its deployment, and the history is short. So what users and checks need to know about a service's data is recorded when a
// generation is committed. Apply uses this file, so it is part of the log format.

// DataRecord describes a volume, or another service that may have left data. It stays until the system's files, its history, its data and its
// snapshots have all lost the service. Since Version 26.
type DataRecord struct {
	// Label and Name are the newest ones that Source.Labels and Source.VolumeNames had for it.
	Label string     `cbor:"1,keyasint,omitempty" json:",omitempty"`
	Name  VolumeName `cbor:"2,keyasint,omitzero" json:",omitzero"`
	// Servers has the sorted custody keys of the database servers that have or had the data of this shared volume: see DataSet.
	Servers []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Last has an instance for each node on which the service ran last, reduced to where its data was. It is nil while the service has instances.
	Last []InstanceSpec `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Dropped is the generation that succeeded with files which no longer name the service. It is 0 if they still do, or if that is not known.
	Dropped uint64 `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// BeforeCommands has the snapshots that wait for the deployment of an image, oldest first: see before_command.go.
	BeforeCommands []SavedBeforeCommand `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

func dataRecordKey(system, service string) string { return system + "/" + service }

// DataRecordsOf yields the records of a system by service.
func (s *State) DataRecordsOf(system string) iter.Seq2[string, DataRecord] {
	return func(yield func(string, DataRecord) bool) {
		for key, record := range s.dataRecords(system).Prefix(system + "/") {
			if !yield(strings.TrimPrefix(key, system+"/"), record) {
				return
			}
		}
	}
}

// DataRecordOf returns the record of a service.
func (s *State) DataRecordOf(system, service string) (DataRecord, bool) {
	return s.dataRecords(system).Get(dataRecordKey(system, service))
}

// dataRecords returns a table with the records of a system. An older State, as in a backup or during an upgrade, has only its history.
func (s *State) dataRecords(system string) Table[DataRecord] {
	if s.Version >= eighthRelease {
		return s.DataRecords
	}
	then := *s
	recordHistory(&then, system)
	return then.DataRecords
}

// LastInstances returns the instances of a service in the newest generation. If it has none, it returns DataRecord.Last.
func (s *State) LastInstances(system, service string) (all []InstanceSpec) {
	for r := range s.refsUnder(dataRecordKey(system, service) + "/") {
		if !r.Obsolete {
			all = append(all, r.InstanceSpec)
		}
	}
	if all == nil {
		record, _ := s.DataRecordOf(system, service)
		return record.Last
	}
	return all
}

// MayBeDeployedAgain reports whether the last files of a system may still name a component, its shared volume, or any data that is stored in it.
func (s *State) MayBeDeployedAgain(component string) bool {
	system, service, _ := SplitCustodyKey(component)
	isNamed := func(name string) bool {
		record, _ := s.DataRecordOf(system, name)
		return name != "" && record.Dropped == 0
	}
	return !IsMirror(component) && (isNamed(service) || isNamed(s.sharedVolumeOf(component))) || slices.ContainsFunc(s.Carried(component), s.MayBeDeployedAgain)
}

func editDataRecord(s *State, system, service string, edit func(*DataRecord)) {
	record := s.DataRecords.At(dataRecordKey(system, service))
	edit(&record)
	s.DataRecords = s.DataRecords.Set(dataRecordKey(system, service), record)
}

// recordGeneration updates the records for a generation that has just been committed.
func recordGeneration(s *State, g Generation, in Intent) {
	if s.Version < eighthRelease {
		return
	}
	recordInstances(s, g)
	for _, key := range g.Added {
		if r := s.Specs.Ref(key); r != nil && r.IsImageServer() {
			recordServer(s, r.CustodyKey(), r.DataVolume())
		}
	}
	if g.Kind == KindRecover {
		recordKnownServers(s, g.System)
	}
	recordFiles(s, in)
}

// recordInstances keeps the last instances of the services that a generation takes away.
func recordInstances(s *State, g Generation) {
	for _, key := range g.Added {
		if r := s.Specs.Ref(key); r != nil && s.DataRecords.At(dataRecordKey(g.System, r.Service)).Last != nil {
			editDataRecord(s, g.System, r.Service, func(record *DataRecord) { record.Last = nil })
		}
	}
	gone := map[string][]InstanceSpec{}
	for _, key := range g.Gone {
		if r := s.Specs.Ref(key); r != nil && r.Index == 0 {
			gone[r.Service] = append(gone[r.Service], InstanceSpec{System: r.System, Service: r.Service, Node: r.Node, Container: r.Container,
				Managed: r.Managed, Replicates: r.Replicates, Carrier: r.Carrier, Mirrored: r.Mirrored,
				Spec: Spec{Type: r.Spec.Type, Package: r.Spec.Package, Launch: r.Spec.Launch, HostPath: r.Spec.HostPath}})
		}
	}
	for _, service := range SortedKeys(gone) {
		if !slices.ContainsFunc(s.ServiceInstances(g.System, service), func(r Instance) bool { return !r.Obsolete }) {
			editDataRecord(s, g.System, service, func(record *DataRecord) { record.Last = gone[service] })
		}
	}
}

// recordServer notes the shared volume, if any, whose data a server has now. The server still belongs to an earlier volume of which it has snapshots.
func recordServer(s *State, component, volume string) {
	system, _, _ := SplitCustodyKey(component)
	for other, record := range s.DataRecordsOf(system) {
		i := slices.Index(record.Servers, component)
		if i < 0 || other == volume {
			continue
		}
		if _, isSaved := s.lastSnapshot(component, func(x Snapshot) bool { return x.Volume == other }); !isSaved {
			editDataRecord(s, system, other, func(record *DataRecord) { record.Servers = slices.Concat(record.Servers[:i], record.Servers[i+1:]) })
		}
	}
	addServer(s, component, volume)
}

func addServer(s *State, component, volume string) {
	system, _, container := SplitCustodyKey(component)
	if i, listed := slices.BinarySearch(s.DataRecords.At(dataRecordKey(system, volume)).Servers, component); !listed && volume != "" && container == imageServerContainer {
		editDataRecord(s, system, volume, func(record *DataRecord) { record.Servers = slices.Insert(slices.Clone(record.Servers), i, component) })
	}
}

// recordKnownServers records the servers of data that no generation of this version has deployed: it is older, or comes from a backup.
func recordKnownServers(s *State, system string) {
	for _, component := range s.knownComponents(system) {
		addServer(s, component, s.sharedVolumeOf(component))
	}
	for _, x := range s.Snapshots.Refs(system + "/") {
		addServer(s, x.CustodyKey(), x.Volume)
	}
}

func recordNames(s *State, in Intent) {
	for _, service := range SortedKeys(in.Source.Labels) {
		editDataRecord(s, in.System, service, func(record *DataRecord) { record.Label = in.Source.Labels[service] })
	}
	for _, service := range SortedKeys(in.Source.VolumeNames) {
		editDataRecord(s, in.System, service, func(record *DataRecord) { record.Name = in.Source.VolumeNames[service] })
	}
}

// recordFiles notes what the files of a system's newest intent name. The rest counts as dropped only once that intent has succeeded, because a
// rollback may need it until then. An intent without files, as after down, drops nothing. Nor does one that deploys stored files again: after a
// rollback, the user's files still name what the undone deployment had added.
func recordFiles(s *State, in Intent) {
	if s.Version < eighthRelease {
		return
	}
	recordNames(s, in)
	sys, named := s.Systems.At(in.System), namedByFiles(s, in)
	hasUsersFiles := in.Source.Declared != nil && in.Kind == KindDeploy && !in.Restores && !in.Switchover
	for key, record := range s.DataRecords.Prefix(in.System + "/") {
		_, service, _ := strings.Cut(key, "/")
		isInUse := record.Last == nil && len(s.ServiceInstances(in.System, service)) > 0
		switch {
		case record.Dropped != 0 && (named[service] || isInUse && in.Source.Declared == nil):
			record.Dropped = 0
		case record.Dropped == 0 && !named[service] && hasUsersFiles && sys.Settled == in.Number:
			record.Dropped = sys.Generation
		case record.Dropped != 0 && !s.Gens.Has(SystemKey(in.System, record.Dropped)) && !leavesData(s, key, record):
			s.DataRecords = s.DataRecords.Delete(key)
			continue
		default:
			continue
		}
		s.DataRecords = s.DataRecords.Set(key, record)
	}
}

// namedByFiles returns the services of Source.Declared, and the volumes and host paths that the undeployed ones among them had mounted.
func namedByFiles(s *State, in Intent) map[string]bool {
	named := map[string]bool{}
	var idle []Launch
	for _, service := range in.Source.Declared {
		named[service] = true
		for _, r := range s.DataRecords.At(dataRecordKey(in.System, service)).Last {
			idle = append(idle, r.Spec.Launch)
			for _, b := range r.Spec.Launch.Binds.List() {
				named[b.Shared] = true
			}
		}
	}
	for service, record := range s.DataRecordsOf(in.System) {
		if len(record.Last) > 0 && slices.ContainsFunc(idle, func(l Launch) bool { return l.WritesHostPath(record.Last[0].Spec.HostPath) }) {
			named[service] = true
		}
	}
	return named
}

// leavesData reports whether there are files or snapshots of a service, or of a shared volume that it had mounted.
func leavesData(s *State, key string, record DataRecord) bool {
	keys := []string{key}
	for _, server := range record.Servers {
		keys = append(keys, LeaseKeyOf(server))
	}
	for _, r := range record.Last {
		for _, b := range r.Spec.Launch.Binds.List() {
			keys = append(keys, dataRecordKey(r.System, b.Shared))
		}
	}
	return slices.ContainsFunc(keys, func(key string) bool { return hasRows(s.Custody, key) || hasRows(s.Snapshots, key) })
}

// recordHistory makes the records that the kept history of a system still shows.
func recordHistory(s *State, system string) {
	for _, in := range s.Intents.Prefix(system + "/") {
		recordNames(s, in)
	}
	for _, g := range s.Gens.Prefix(system + "/") {
		recordInstances(s, g)
	}
}

// fillDataRecords runs once, just before State gets Version 26.
func fillDataRecords(s *State) {
	for system := range s.Systems.All() {
		recordHistory(s, system)
		recordKnownServers(s, system)
	}
}
