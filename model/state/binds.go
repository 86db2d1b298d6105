package state

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Bind is a volume block or a mount block: something that the program of an image sees at a path.
type Bind struct {
	At       string `json:"at"`
	ReadOnly bool   `json:"read_only,omitempty"`

	// Exactly one of these four says what is there.
	Own     string `json:"own,omitempty"`     // the name of a volume in the service's own state
	Shared  string `json:"shared,omitempty"`  // a service of type volume
	Package string `json:"package,omitempty"` // a key of Spec.Uses
	File    string `json:"file,omitempty"`    // a key of Spec.Files

	Subpath string `json:"subpath,omitempty"` // below Shared or Package; "" = all of it
	NoSeed  bool   `json:"no_seed,omitempty"` // a new volume does not get the image's files
	Mode    uint32 `json:"mode,omitempty"`    // of File

	Mirrored bool `json:"mirrored,omitempty"` // Shared lies on the mirror

	// Writable says that a container gets its own copy of the file of Package or File, and may change the copy. Since Version 24.
	Writable bool `json:"writable,omitempty"`
}

// IsVolume reports whether b has data that outlast its program.
func (b Bind) IsVolume() bool { return b.Own != "" || b.Shared != "" }

// Binds is a list of Bind as JSON, so that Launch is comparable.
type Binds string

// BindsOf encodes a list, in the order of its paths.
func BindsOf(list []Bind) Binds {
	if len(list) == 0 {
		return ""
	}
	raw, _ := json.Marshal(slices.SortedFunc(slices.Values(list), func(a, b Bind) int { return strings.Compare(a.At, b.At) })) // plain data
	return Binds(raw)
}

// List is the inverse of BindsOf.
func (b Binds) List() (list []Bind) {
	if b == "" || json.Unmarshal([]byte(b), &list) != nil {
		return nil
	}
	return list
}

// Writes returns what the program may change outside its own state: absolute paths of the node, and the names of shared volumes.
func (l Launch) Writes() (all []string) {
	for mount := range strings.SplitSeq(l.Mounts, "\n") {
		if from, _, ok := strings.Cut(mount, ":"); ok && !strings.HasSuffix(mount, ":ro") {
			all = append(all, path.Clean(from))
		}
	}
	for _, b := range l.Binds.List() {
		if b.Shared != "" && !b.ReadOnly {
			all = append(all, b.Shared)
		}
	}
	return all
}

// WritesAlone reports whether the instance writes to a mount, and does not expect another version of its program there.
func (r InstanceSpec) WritesAlone() bool {
	return r.Update != nil && r.Update.StopFirst && len(r.Spec.Launch.Writes()) > 0
}

// noFormerWriter holds when no service still runs that gives up a mount to which r writes. It may be r's program under its old name.
func noFormerWriter(s *State, r Instance) string {
	if s.Version < VolumesVersion || r.Phase == Sleeping || !r.WritesAlone() {
		return ""
	}
	for _, mount := range r.Spec.Launch.Writes() {
		writes := func(o Instance) bool {
			return o.Node == r.Node && slices.ContainsFunc(o.Spec.Launch.Writes(), func(other string) bool {
				return strings.HasPrefix(mount+"/", other+"/") || strings.HasPrefix(other, mount+"/")
			})
		}
		stays := func(o Instance) bool { return !o.Obsolete && writes(o) }
		for o := range s.SystemRefs(r.System) {
			if o.Obsolete && o.Phase.Alive() && writes(*o) && !slices.ContainsFunc(s.ServiceInstances(o.System, o.Service), stays) {
				return fmt.Sprintf("%s writes to %s and is %s", o.Service, mount, o.Phase)
			}
		}
	}
	return ""
}
