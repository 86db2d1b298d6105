package state

import (
	"fmt"
)

// A shared volume's data belongs to one component: the volume itself, or a replicated database container that takes the volume's place. A deploy or
// rollback from one form to the other is called a conversion. The new instance copies the stopped data on the same node, and the report that makes it
// active deletes the old custody (ownership) record. So there is never a second copy that could be started.

// IsImageServer reports whether the instance is a replicated database server that runs from a container image.
func (r InstanceSpec) IsImageServer() bool { return r.Replicates && r.Spec.Launch.Image }

// DataVolume returns the name of the shared volume that the instance is, or whose data it manages as a database server. It returns "" otherwise.
func (r InstanceSpec) DataVolume() string {
	if r.Container == volumeContainer {
		return r.Service
	}
	if r.IsImageServer() {
		return r.Spec.Launch.Binds.FirstShared()
	}
	return ""
}

// FirstShared returns the name of the first shared volume among the mounts, or "" if there is none.
func (b Binds) FirstShared() string {
	for _, bind := range b.List() {
		if bind.Shared != "" {
			return bind.Shared
		}
	}
	return ""
}

// VolumeHolders returns the State.Custody keys that own a shared volume's data. There are two only while an import replaces retained data.
func (s *State) VolumeHolders(system, volume string) (components []string) {
	if volume == "" {
		return nil
	}
	if own := CustodyKey(system, volume, volumeContainer); s.Custody.Has(own) {
		components = append(components, own)
	}
	for component, all := range s.Replication.Refs(system + "/") {
		if all.Volume == volume {
			components = append(components, component)
		}
	}
	return components
}

// ConvertsFrom returns the component whose data a new component must copy to take over a shared volume, or "" if there is nothing to copy.
func (s *State) ConvertsFrom(component, volume string) string {
	system, _, _ := SplitCustodyKey(component)
	if holders := s.VolumeHolders(system, volume); len(holders) > 0 && !s.Custody.Has(component) {
		return holders[0]
	}
	return ""
}

// ConversionSource returns the component whose data the new instance r must copy at its first start, or "". See ConvertsFrom.
func (s *State) ConversionSource(r InstanceSpec) string {
	return s.ConvertsFrom(r.CustodyKey(), r.DataVolume())
}

// AwaitsConversion reports whether a new instance has yet to copy the component's data, which therefore must not be garbage-collected.
func (s *State) AwaitsConversion(component string) bool {
	system, _, _ := SplitCustodyKey(component)
	for r := range s.SystemRefs(system) {
		if r.Managed && s.ConversionSource(r.InstanceSpec) == component {
			return true
		}
	}
	return false
}

// AwaitsRecovery reports whether the snapshot is in a database server's format but belongs to a plain volume, which cannot load that format.
func (s Snapshot) AwaitsRecovery() bool {
	return s.Container == volumeContainer && s.Type == imageServerContainer
}

// blockStartUntilSourceDataReady blocks the start of r if it must copy another component's data, and that data is not ready on r's node.
func blockStartUntilSourceDataReady(s *State, r Instance) string {
	source := s.ConversionSource(r.InstanceSpec)
	if source == "" {
		return ""
	}
	_, service, _ := SplitCustodyKey(source)
	if held := s.Custody.At(source); held.Node != r.Node || held.Pinned != "" || s.Replication.At(source).Behind {
		return fmt.Sprintf("its data are those of %s, which are not ready on %s", service, s.NodeName(r.Node))
	}
	return ""
}

// finishVolumeDataConversion makes the newly active r the only owner of its volume's data. The files of the previous owners may now be garbage-collected.
func finishVolumeDataConversion(s *State, r InstanceSpec) {
	for _, component := range s.VolumeHolders(r.System, r.DataVolume()) {
		if component != r.CustodyKey() {
			backfillSnapshotVolumes(s, component+"/")
			dropCustody(s, component)
			s.Drills = s.Drills.Delete(component)
		}
	}
}

// blockStartIfVolumeUsedByOther blocks the start of r while another component runs on the same volume, since one would copy data that the other is changing.
func blockStartIfVolumeUsedByOther(s *State, r Instance) string {
	volume := r.DataVolume()
	if s.Version < fourthRelease || volume == "" {
		return ""
	}
	for o := range s.SystemRefs(r.System) {
		if o.Managed && o.Phase.Alive() && o.CustodyKey() != r.CustodyKey() && o.DataVolume() == volume {
			return fmt.Sprintf("%s uses the same data, and is %s", o.Service, o.Phase)
		}
	}
	return ""
}
