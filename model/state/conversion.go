package state

import (
	"fmt"
)

// The data of a shared volume are in one component: the volume's own, or that of an image with replicas, which stands in for
// the volume. A deploy or a rollback from one to the other is a conversion. The new instance copies the stopped data on their
// node, and the report that makes it active ends the former custody. So there is never a second copy that could be started.

// IsImageServer reports whether the instance is a server with replicas whose programs are in an image.
func (r InstanceSpec) IsImageServer() bool { return r.Replicates && r.Spec.Launch.Image }

// DataVolume returns the shared volume that the instance is, or stands in for; "" if there is none.
func (r InstanceSpec) DataVolume() string {
	if r.Container == volumeContainer {
		return r.Service
	}
	if r.IsImageServer() {
		return r.Spec.Launch.Binds.FirstShared()
	}
	return ""
}

// FirstShared returns the first shared volume in the list; "" if there is none.
func (b Binds) FirstShared() string {
	for _, bind := range b.List() {
		if bind.Shared != "" {
			return bind.Shared
		}
	}
	return ""
}

// VolumeHolders returns the components with a custody for the data of a shared volume. There are two only while an import
// replaces data that were kept.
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

// ConvertsFrom returns the component that has the data with which another one is to begin; "" if there is none.
func (s *State) ConvertsFrom(component, volume string) string {
	system, _, _ := SplitCustodyKey(component)
	if holders := s.VolumeHolders(system, volume); len(holders) > 0 && !s.Custody.Has(component) {
		return holders[0]
	}
	return ""
}

// ConversionSource is ConvertsFrom for an instance.
func (s *State) ConversionSource(r InstanceSpec) string {
	return s.ConvertsFrom(r.CustodyKey(), r.DataVolume())
}

// AwaitsConversion reports whether a component's data may yet be converted, so that they are no garbage.
func (s *State) AwaitsConversion(component string) bool {
	system, _, _ := SplitCustodyKey(component)
	for r := range s.SystemRefs(system) {
		if r.Managed && s.ConversionSource(r.InstanceSpec) == component {
			return true
		}
	}
	return false
}

// AwaitsRecovery reports whether the snapshot was copied from a server to a volume, which cannot load it in that form.
func (s Snapshot) AwaitsRecovery() bool {
	return s.Container == volumeContainer && s.Type == imageServerContainer
}

// convertible holds unless r begins with the data of another component, and those are elsewhere.
func convertible(s *State, r Instance) string {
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

// endConversion leaves r, which has become active, the only holder of its volume. The others' files are garbage from now on.
func endConversion(s *State, r InstanceSpec) {
	for _, component := range s.VolumeHolders(r.System, r.DataVolume()) {
		if component != r.CustodyKey() {
			labelSnapshots(s, component+"/")
			dropCustody(s, component)
			s.Drills = s.Drills.Delete(component)
		}
	}
}

// noRivalHolder holds unless another component for r's volume is alive. One of the two would copy what the other changes.
func noRivalHolder(s *State, r Instance) string {
	volume := r.DataVolume()
	if s.Version < ImageServerVersion || volume == "" {
		return ""
	}
	for o := range s.SystemRefs(r.System) {
		if o.Managed && o.Phase.Alive() && o.CustodyKey() != r.CustodyKey() && o.DataVolume() == volume {
			return fmt.Sprintf("%s uses the same data, and is %s", o.Service, o.Phase)
		}
	}
	return ""
}
