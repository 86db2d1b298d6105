package state

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Bind is a volume, package or file that is mounted at a path in a container. It comes from a volume block or a mount block of the model.
type Bind struct {
	At       string `json:"at"`
	ReadOnly bool   `json:"read_only,omitempty"`

	// Exactly one of the next four fields is set, and names the source of the mount.
	Own     string `json:"own,omitempty"`     // name of a volume that is part of the service's own data
	Shared  string `json:"shared,omitempty"`  // name of a service of type volume
	Package string `json:"package,omitempty"` // names a package: a key of Spec.Uses
	File    string `json:"file,omitempty"`    // names a file: a key of Spec.Files

	Subpath string `json:"subpath,omitempty"` // the path inside Shared or Package to mount; empty mounts the whole source
	NoSeed  bool   `json:"no_seed,omitempty"` // do not copy the image's files into a new volume
	Mode    uint32 `json:"mode,omitempty"`    // permission bits of File

	Mirrored bool `json:"mirrored,omitempty"` // the Shared volume is stored on the system's mirrored disk

	// Writable says that a container gets its own copy of the file of Package or File, and may change the copy. Since Version 24.
	Writable bool `json:"writable,omitempty"`

	// Listed says that Package has a listing, from which each start makes a faithful copy to mount. Since Version 25.
	Listed bool `json:"listed,omitempty"`
	// Revision changes with each edit of the project's files in Shared, so that the service restarts. Since Version 25.
	Revision string `json:"revision,omitempty"`
}

// IsVolume reports whether b mounts a volume, whose data outlives the container.
func (b Bind) IsVolume() bool { return b.Own != "" || b.Shared != "" }

// AnonymousVolumePrefix begins the name of a volume service that holds an anonymous volume of a Compose service.
const AnonymousVolumePrefix = "anonymous-"

// IsAnonymous reports whether b mounts such a volume service.
func (b Bind) IsAnonymous() bool { return strings.HasPrefix(b.Shared, AnonymousVolumePrefix) }

// Binds is a list of Bind as JSON, so that Launch is comparable.
type Binds string

// BindsOf encodes a list of mounts as JSON, sorted by mount path.
func BindsOf(list []Bind) Binds {
	if len(list) == 0 {
		return ""
	}
	raw, _ := json.Marshal(slices.SortedFunc(slices.Values(list), func(a, b Bind) int { return strings.Compare(a.At, b.At) })) // cannot fail for plain structs
	return Binds(raw)
}

// List is the inverse of BindsOf.
func (b Binds) List() (list []Bind) {
	if b == "" || json.Unmarshal([]byte(b), &list) != nil {
		return nil
	}
	return list
}

// Writes returns the service's writable mounts outside its own data: absolute host paths, and names of shared volumes.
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

// WritesAlone reports whether the instance has a writable mount that its old and new versions must not use at the same time.
func (r InstanceSpec) WritesAlone() bool {
	return r.Update != nil && r.Update.StopFirst && len(r.Spec.Launch.Writes()) > 0
}

// blockStartIfOldWriterOnMount blocks the start of r while an obsolete service still writes to one of r's mounts, as after renaming a service.
func blockStartIfOldWriterOnMount(s *State, r Instance) string {
	if s.Version < thirdRelease || r.Phase == Sleeping || !r.WritesAlone() {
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
