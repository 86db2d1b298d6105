package state

import "time"

// Source is a model as the operator wrote it. It is complete, so any later leader can compose it again from State
// alone. A deploy request carries the Source itself, never a path.
type Source struct {
	Files map[string][]byte `cbor:"1,keyasint" json:"files"` // by slash-separated name relative to the model's directory
	// Transplant is set if the model came from the backup of another cluster. Since Version 7.
	Transplant *Transplant `cbor:"2,keyasint,omitempty" json:"transplant,omitempty"`

	// The following fields exist since Version 22. None of them affects how the model is parsed.

	Format SourceFormat `cbor:"3,keyasint,omitzero" json:"format,omitzero"`
	// Project has the Compose files and the values of their variables, encrypted for the managers.
	Project []byte `cbor:"4,keyasint,omitempty" json:"project,omitempty"`
	// Images describes the packages that are container images. It has the keys of Intent.Packages.
	Images map[string]ImageVersion `cbor:"5,keyasint,omitempty" json:"images,omitempty"`
	// Labels has what a Compose file calls its volumes and mounts, by their service in the model.
	Labels map[string]string `cbor:"6,keyasint,omitempty" json:"labels,omitempty"`

	// VolumeNames has Docker's names for the named volumes of a Compose project. Since Version 25.
	VolumeNames VolumeNames `cbor:"7,keyasint,omitempty" json:"volume_names,omitempty"`
	// Declared has the sorted names of the model's services, and of the services and named volumes that the files of a Compose project have
	// besides, as in a profile that is not enabled. It is nil if that is not known. Since Version 26.
	Declared []string `cbor:"10,keyasint,omitempty" json:"declared,omitempty"`
}

// PortAssign says how a port gets its number.
type PortAssign string

// How a port gets its number.
const (
	PortPrivate PortAssign = "private" // unique on its node
	PortShared  PortAssign = "shared"  // unique in the network
	PortFixed   PortAssign = "fixed"   // the number written in the model
)

// StatePolicy says that a service's state is managed, and how.
type StatePolicy struct {
	Managed bool          `cbor:"1,keyasint"`
	Copies  int           `cbor:"2,keyasint"` // 0 means 1
	Every   time.Duration `cbor:"3,keyasint"` // 0 means only when asked or moved
	Keep    int           `cbor:"4,keyasint"` // newest generations kept; 0 means DefaultKeep
	// Daily, Weekly and Monthly also keep the newest snapshot of that many days, weeks and months. Periods without one do not count.
	Daily   int `cbor:"5,keyasint,omitempty"`
	Weekly  int `cbor:"6,keyasint,omitempty"`
	Monthly int `cbor:"7,keyasint,omitempty"`
	// NotAtUpgrade says that no snapshot is taken when a deployment replaces the service or what uses it.
	NotAtUpgrade bool `cbor:"8,keyasint,omitempty"`
	// AtUpgrade says that such a deployment fails without that snapshot. Since Version 21.
	AtUpgrade bool `cbor:"72,keyasint,omitempty" json:",omitempty"`
	// TakeOver is how long the state's node must be fenced before another node continues from the newest available snapshot.
	// 0 means plan.DefaultTakeOver if the policy has copies and a schedule, else never. A negative value means never.
	TakeOver time.Duration `cbor:"9,keyasint,omitempty"`
	// Freeze says that a program is paused for a snapshot, and not restarted.
	Freeze bool `cbor:"10,keyasint,omitempty"`
	// Drill is the time between two drills; 0 means only when asked. Verify is the command that tests the data in a drill.
	Drill  time.Duration `cbor:"20,keyasint,omitempty" json:",omitempty"`
	Verify Argv          `cbor:"21,keyasint,omitempty" json:",omitempty"`
	// NotOffsite keeps the state out of backups.
	NotOffsite bool `cbor:"11,keyasint,omitempty"`
	// Replicas is how many other nodes keep a standby. Strict says that no commit is acknowledged without one. Since Version 10.
	Replicas int  `cbor:"22,keyasint,omitempty" json:",omitempty"`
	Strict   bool `cbor:"23,keyasint,omitempty" json:",omitempty"`
	// SecondCopy stands in for Copies and Every, as far as there is room and time to spare: see plan.SecondHolder. Since Version 18.
	SecondCopy bool `cbor:"64,keyasint,omitempty" json:",omitempty"`
	// Mirror says that the state lies on its system's mirror. Since Version 19.
	Mirror bool `cbor:"70,keyasint,omitempty" json:",omitempty"`
	// MirrorFree is how many bytes the model wants free on a mirror's own disk; 0 = the default. Since Version 20.
	MirrorFree int64 `cbor:"71,keyasint,omitempty" json:",omitempty"`
	// Former says that the service no longer has managed state. Of its last policy only what backups need is kept. Since Version 25.
	Former bool `cbor:"85,keyasint,omitempty" json:",omitempty"`
	// HostPath is that of the volume's Spec, and SharedPath says that all nodes have the same files there. AnySize says that the model asks for
	// its backups explicitly. Since Version 25.
	HostPath   string `cbor:"97,keyasint,omitempty" json:",omitempty"`
	SharedPath bool   `cbor:"98,keyasint,omitempty" json:",omitempty"`
	AnySize    bool   `cbor:"99,keyasint,omitempty" json:",omitempty"`
}

// FailsOver reports whether a replica is promoted without a person.
func (p StatePolicy) FailsOver() bool { return p.Replicas > 0 && p.TakeOver >= 0 }

// DefaultKeep is how many snapshots are kept by default. It is not part of the log format: Apply gets the number in a command.
const DefaultKeep = 10

// ValidSystem reports whether name is valid for a system. The name becomes part of keys in State and of paths on disk.
func ValidSystem(name string) bool { return ValidName(name) }

func ValidName(s string) bool {
	if s == "" || len(s) > MaxNameLength || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return true
}
