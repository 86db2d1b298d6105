package volumes

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Change describes a service's volumes before and after a deployment.
type Change struct {
	System  string       `json:"system"`
	Service string       `json:"service"`
	Old     []state.Bind `json:"old"`
	New     []state.Bind `json:"new"`
	// OldCovers and NewCovers are the non-volume mounts that may hide part of a volume (see Covers), before and after the deployment.
	OldCovers []state.Bind `json:"old_covers,omitempty"`
	NewCovers []state.Bind `json:"new_covers,omitempty"`
	// Others are the shared volumes that other services mount after the deployment.
	Others []state.Bind `json:"others"`
	// Obstacle applies to the anonymous volumes whose place changes.
	Obstacle Obstacle `json:"obstacle,omitempty"`
}

// Disk reports which of a service's volumes exist and contain data.
type Disk interface {
	// Exists reports whether this directory exists in the service's own data directory.
	Exists(dir string) bool
	// HasData reports whether a volume has any files under the relative path below, ignoring the paths in except.
	HasData(v state.Bind, below string, except []string) bool
	// IsNew reports whether no program has become ready on a volume yet.
	IsNew(v state.Bind) bool
}

// Orphan is existing volume data that a service would no longer see after a deployment.
type Orphan struct {
	Volume state.Bind `json:"volume"`
	// Cover is the path of a new mount that would hide a part of Volume. It is empty if Volume would no longer be mounted at all.
	Cover string `json:"cover,omitempty"`
	// Obstacle is set for an anonymous volume that stays mounted, but whose files cannot follow it to its new place.
	Obstacle Obstacle `json:"obstacle,omitempty"`
}

// Orphans returns the volume data that the container can see before the deployment, but could no longer see afterwards.
func (c Change) Orphans(d Disk) (found []Orphan) {
	x := mountComparison{before: append(Locate(c.Old, d.Exists), c.OldCovers...), after: append(Locate(c.New, d.Exists), c.NewCovers...), others: c.Others}
	obstacles := map[state.Bind]Obstacle{}
	for _, old := range x.before {
		if next, moves := c.newPlaceOfAnonymous(old); moves {
			if obstacles[old] = c.obstacleTo(next, d); obstacles[old] == "" {
				x.after[slices.IndexFunc(x.after, func(b state.Bind) bool { return b.At == old.At })] = old
			}
		}
	}
	all := slices.Concat(x.before, x.after, x.others)
	for _, old := range x.before {
		if readsOthersData := old.Shared != "" && old.ReadOnly; readsOthersData || !old.IsVolume() {
			continue
		}
		borders := all.visibilityBoundaries(old)
		for i, below := range borders {
			p := volumePathSeenThrough(old, below)
			if top, _ := x.before.resolveContainerPath(path.Join(old.At, below)); top != old || x.filesStayVisible(old, p) {
				continue
			}
			o := Orphan{Volume: old, Obstacle: obstacles[old]}
			if next, ok := x.mountAfterDeployment(old); ok {
				cover, _ := x.after.resolveContainerPath(path.Join(next.At, below))
				o = Orphan{Volume: next, Cover: cover.At}
			}
			if !slices.Contains(found, o) && d.HasData(old, below, slices.Concat(borders[:i], borders[i+1:])) {
				found = append(found, o)
			}
		}
	}
	return found
}

type mountComparison struct{ before, after, others mountSet }

// filesStayVisible reports whether the files at p, which the container saw through the mount old, are still reachable after the deployment.
func (x mountComparison) filesStayVisible(old state.Bind, p volumePath) bool {
	if x.after.exposesVolumePath(old, p) {
		return true
	}
	if next, ok := x.mountAfterDeployment(old); ok {
		return x.after.exposesVolumePath(next, p)
	}
	replaces := func(m state.Bind) bool { return m.At == old.At }
	shows := func(m state.Bind) bool { return x.after.exposesVolumePath(m, p) }
	isNewPart := func(m state.Bind) bool { return sameVolume(m, old) && !x.before.containsSameMount(m) }
	contains := func(m state.Bind) bool { _, ok := p.relativeToMountSource(m); return ok }
	switch {
	case slices.ContainsFunc(x.after, replaces): // the program still looks for the files at the old path, so it does not help that they are mounted elsewhere
		return false
	case slices.ContainsFunc(x.after, shows):
		return true
	}
	return !slices.ContainsFunc(x.after, isNewPart) && slices.ContainsFunc(x.others, contains) // another service still mounts the files
}

// mountAfterDeployment returns the mount that shows the same directory as the mount old after the deployment, at the same or a new path. If another
// part of the volume is then mounted at the old path, ok is false.
func (x mountComparison) mountAfterDeployment(old state.Bind) (next state.Bind, ok bool) {
	for _, m := range x.after {
		same := volumePathSeenThrough(m, ".") == volumePathSeenThrough(old, ".")
		if m.At == old.At && sameVolume(m, old) {
			return m, same
		}
		if same && !x.before.containsSameMount(m) {
			next, ok = m, true
		}
	}
	return next, ok
}

func sameVolume(a, b state.Bind) bool { return a.Own == b.Own && a.Shared == b.Shared }

// Assumed returns a Disk for a node that cannot be asked. It assumes that all old volumes exist and contain data.
func (c Change) Assumed() Disk { return diskAssumedToHaveData(c.Old) }

type diskAssumedToHaveData []state.Bind

func (a diskAssumedToHaveData) Exists(dir string) bool {
	return slices.ContainsFunc(a, func(v state.Bind) bool { return v.Own == dir })
}

func (diskAssumedToHaveData) HasData(state.Bind, string, []string) bool { return true }

func (diskAssumedToHaveData) IsNew(state.Bind) bool { return false }

// Describe explains to the user which data a deployment would hide from a service, and what to change to avoid that.
func (o Orphan) Describe(service string, isCompose bool) (problem, wayOut string) {
	v := o.Volume
	problem = fmt.Sprintf("%s has data in its volume at %s, which the service would no longer see", service, v.At)
	if o.Obstacle != "" {
		return problem, o.describeObstacle(service)
	}
	if IsFormerHostPath(v.Shared) && o.Cover == "" {
		return problem, fmt.Sprintf("leave the mount and its directory in volumes_below as they were. A host path has none of the volume's changes, "+
			"unless you stop %s, take a snapshot, and unpack the archive from isonomia snapshots export %s there", service, v.Shared)
	}
	wayOut = suggest.InLanguage(isCompose, fmt.Sprintf("give %s an anonymous volume at %s", service, v.At), fmt.Sprintf("give %s the block volume %q { path = %q }", service, v.Own, v.At))
	if v.Shared != "" {
		wayOut = fmt.Sprintf("let %s %s %s", service, suggest.InLanguage(isCompose, "keep the", "mount the volume"), v.Shared)
	}
	if isCompose && (strings.HasPrefix(v.Shared, "file-") || strings.HasPrefix(v.Shared, "dir-")) {
		wayOut += " (the same local path as before, without :ro and on one node)"
		if o.Cover == "" {
			return problem, wayOut
		}
	} else if v.Subpath != "" {
		wayOut += " with the subpath " + v.Subpath
	}
	if o.Cover != "" {
		return fmt.Sprintf("%s has data at %s, which a new volume or mount there would hide", service, o.Cover), wayOut + ", and mount nothing at " + o.Cover
	}
	return problem, wayOut + " (change the path if the program now expects its data elsewhere)"
}
