package volumes

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Change is the volumes of a service before and after a deployment.
type Change struct {
	System  string       `json:"system"`
	Service string       `json:"service"`
	Old     []state.Bind `json:"old"`
	New     []state.Bind `json:"new"`
	// Mounted are the shared volumes that any service has afterwards.
	Mounted []string `json:"mounted,omitempty"`
}

// Disk answers questions about a service's data.
type Disk interface {
	// Exists reports whether the service's own state has this directory.
	Exists(dir string) bool
	// HasData reports whether a volume has files below a relative path.
	HasData(v state.Bind, below string) bool
}

// Orphan is data that a program would no longer see.
type Orphan struct {
	Volume state.Bind `json:"volume"`
	// Cover is the path of a new volume that would hide a part of Volume; "" = nothing mounts Volume any more.
	Cover string `json:"cover,omitempty"`
}

// Orphans returns the data that the change would leave behind.
func (c Change) Orphans(d Disk) (found []Orphan) {
	before, after := Locate(c.Old, d.Exists), Locate(c.New, d.Exists)
	for _, old := range before {
		if old.ReadOnly {
			continue
		}
		mounted := false
		for _, kept := range after {
			if !sameVolume(kept, old) || kept.At == old.At && kept.Subpath != old.Subpath {
				continue
			}
			mounted = true
			for _, cover := range after {
				below, inside := strings.CutPrefix(cover.At, kept.At+"/")
				wasCovered := slices.ContainsFunc(before, func(b state.Bind) bool { return b.At == path.Join(old.At, below) })
				if inside && !wasCovered && d.HasData(kept, below) {
					found = append(found, Orphan{kept, cover.At})
				}
			}
		}
		succeeded := slices.ContainsFunc(after, func(b state.Bind) bool { return b.At == old.At })
		if !mounted && (succeeded || !slices.Contains(c.Mounted, old.Shared)) && d.HasData(old, ".") {
			found = append(found, Orphan{Volume: old})
		}
	}
	return found
}

func sameVolume(a, b state.Bind) bool { return a.Own == b.Own && a.Shared == b.Shared }

// Assumed returns the Disk for a node that cannot be asked: all old volumes are there, and full.
func (c Change) Assumed() Disk { return assumed(c.Old) }

type assumed []state.Bind

func (a assumed) Exists(dir string) bool {
	return slices.ContainsFunc(a, func(v state.Bind) bool { return v.Own == dir })
}

func (assumed) HasData(state.Bind, string) bool { return true }

// Describe says what would happen to a service, and how its model can avoid that.
func (o Orphan) Describe(service string) (problem, wayOut string) {
	v := o.Volume
	problem = fmt.Sprintf("%s has data in its volume at %s, which it would no longer see", service, v.At)
	wayOut = fmt.Sprintf("give %s the block volume %q { path = %q }", service, v.Own, v.At)
	if v.Shared != "" {
		wayOut = fmt.Sprintf("let %s mount the volume %s", service, v.Shared)
	}
	if v.Subpath != "" {
		wayOut += " with the subpath " + v.Subpath
	}
	if o.Cover != "" {
		return fmt.Sprintf("%s has data at %s, which a new volume there would hide", service, o.Cover), wayOut + ", and none at " + o.Cover
	}
	return problem, wayOut + " (at another path, if the program now looks elsewhere)"
}
