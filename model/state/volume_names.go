package state

import "strings"

// Docker identifies a volume by one name on the whole machine, so all who use that name get the same data. Here each system has its own volumes.
// A second use of a name would get other data than its author expects, so it is refused.

// VolumeName is the name that Docker gives to a named volume of a Compose project.
type VolumeName struct {
	Name string `cbor:"1,keyasint" json:"name"`
	// IsDefault says that the name is PROJECT_KEY, and that the volume is not external.
	IsDefault bool `cbor:"2,keyasint,omitempty" json:"is_default,omitempty"`
}

// VolumeNames has the names of a system's volumes, by their service in the model.
type VolumeNames map[string]VolumeName

// isSameVolume is false for two default names, which are equal if one project is deployed as several systems.
func (n VolumeName) isSameVolume(other VolumeName) bool {
	return n.Name == other.Name && (!n.IsDefault || !other.IsDefault)
}

// VolumeConflict says that a volume would get a name that another volume has.
type VolumeConflict struct {
	Name         string
	Volume       string // the service of the volume that cannot have the name
	Holder       string // the system of the other volume, which may be the same system
	HolderVolume string
	// IsUndeployed says that the other volume is not deployed, and that only its data is left.
	IsUndeployed bool
}

// VolumeNamesOf returns the newest name of each volume of a system.
func VolumeNamesOf(s *State, system string) VolumeNames {
	names := VolumeNames{}
	for volume, record := range s.DataRecordsOf(system) {
		if record.Name != (VolumeName{}) {
			names[volume] = record.Name
		}
	}
	return names
}

// FindVolumeConflict checks the names that a deployment gives to a system's volumes. An existing volume may always keep its name, so that systems
// which already share one can be updated.
func FindVolumeConflict(s *State, system string, wanted VolumeNames) (VolumeConflict, bool) {
	if len(wanted) == 0 {
		return VolumeConflict{}, false
	}
	existing, recorded := ExistingVolumes(s, system), VolumeNamesOf(s, system)
	for _, volume := range SortedKeys(wanted) {
		name := wanted[volume]
		_, exists := existing[volume]
		if old, isRecorded := recorded[volume]; exists && (!isRecorded || old.Name == name.Name) {
			continue
		}
		for _, other := range SortedKeys(wanted) {
			if other != volume && name.isSameVolume(wanted[other]) {
				return VolumeConflict{Name: name.Name, Volume: volume, Holder: system, HolderVolume: other}, true
			}
		}
		if conflict, found := findVolumeInOtherSystems(s, system, name); found {
			conflict.Volume = volume
			return conflict, true
		}
	}
	return VolumeConflict{}, false
}

func findVolumeInOtherSystems(s *State, system string, name VolumeName) (VolumeConflict, bool) {
	for holder := range s.Systems.All() {
		if holder == system {
			continue
		}
		existing, recorded := ExistingVolumes(s, holder), VolumeNamesOf(s, holder)
		for _, volume := range SortedKeys(existing) {
			theirs, isRecorded := recorded[volume]
			if isRecorded && name.isSameVolume(theirs) || !isRecorded && !name.IsDefault && couldBeDefaultName(name.Name, holder, volume) {
				return VolumeConflict{Name: name.Name, Holder: holder, HolderVolume: volume, IsUndeployed: !existing[volume]}, true
			}
		}
	}
	return VolumeConflict{}, false
}

// couldBeDefaultName is for a volume that was last deployed before Version 25, which stored no names. The system is called after the project, and the
// volume's service after its key, both with hyphens in place of other punctuation.
func couldBeDefaultName(name, system, volume string) bool {
	key, isNamedVolume := strings.CutPrefix(volume, "volume-")
	return isNamedVolume && strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name)) == system+"-"+key
}

// ExistingVolumes returns the volumes of a system that are deployed (true), or of which only data is left (false).
func ExistingVolumes(s *State, system string) map[string]bool {
	volumes := map[string]bool{}
	for key := range s.Custody.Prefix(system + "/") {
		_, volume, container := SplitCustodyKey(key)
		if container != volumeContainer {
			volume = s.Replication.At(key).Volume
		}
		volumes[volume] = false
	}
	for r := range s.SystemRefs(system) {
		volumes[r.DataVolume()] = volumes[r.DataVolume()] || !r.Obsolete
	}
	delete(volumes, "")
	return volumes
}

// volumeNameTaken describes a name that another system has given to a volume since the deployment was planned; "" = none.
func volumeNameTaken(s *State, system string, wanted VolumeNames) string {
	if conflict, found := FindVolumeConflict(s, system, wanted); found {
		return "the volume name " + conflict.Name + " was taken by " + conflict.Holder + " meanwhile"
	}
	return ""
}

// newVolumeNames returns the names that a generation asks for. Only a deploy does: a rollback or a recovery brings back what was accepted before.
func (b Begin) newVolumeNames() VolumeNames {
	if b.Kind != KindDeploy || b.Intent != 0 {
		return nil
	}
	return b.VolumeNames
}
