package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides how large a mirror (a disk replicated by DRBD) is, and reports the size in plans.

// mirroredBytes estimates the size of all data on the mirror from the newest snapshots.
func (c *composer) mirroredBytes() (size int64) {
	for _, s := range c.services {
		if s.OnMirror() {
			newest, _ := c.in.State.NewestOwn(c.in.custodyKeyOf(s), snapshots.AnySnapshot)
			size += newest.Size
		}
	}
	return size
}

// minMirrorSize returns the disk space that a node needs for the model's mirror.
func (c *composer) minMirrorSize() int64 {
	return budget.MirrorSizeWith(c.mirroredBytes(), c.in.Model.Service(state.MirrorService).State.MirrorFree)
}

// checkMirrorFreeSpaceSetting rejects raising the setting mirror_free of a deployed mirror beyond the free disk space of its nodes. State does not record the
// mirror's size, so the check assumes the largest size that the old setting allowed.
func (c *composer) checkMirrorFreeSpaceSetting(mirror *config.Service) {
	all, exists := c.in.State.Replication.Get(c.in.custodyKeyOf(mirror))
	was := cmp.Or(c.in.State.PolicyOf(c.in.custodyKeyOf(mirror)).MirrorFree, budget.AmpleMirrorRoom)
	used := c.mirroredBytes()
	more := mirror.State.MirrorFree - (budget.MirrorSizeWith(used, was) - used)
	if !exists || more <= 0 {
		return
	}
	for _, id := range append([]string{all.Primary}, all.Nodes()...) {
		if d, known := snapshots.AnnouncedDisk(c.in.State.Nodes.At(id)); known && d.Left() < more {
			c.fail(mirror.Range, fmt.Sprintf("the new mirror_free needs at least %s more disk space on each node of the mirror, but %s has only %s available",
				diff.FormatDiskSize(more), c.in.State.NodeName(id), diff.FormatDiskSize(max(d.Left(), 0))), "Lower mirror_free, or free disk space on that node.")
			return
		}
	}
}

// desiredMirrorFreeSpace returns how much free space a mirror on two nodes should have, or 0 if the disk of either node is unknown.
func desiredMirrorFreeSpace(s *state.State, free int64, primary, replica string) int64 {
	first, knowsFirst := snapshots.AnnouncedDisk(s.Nodes.At(primary))
	second, knowsSecond := snapshots.AnnouncedDisk(s.Nodes.At(replica))
	if !knowsFirst || !knowsSecond {
		return 0
	}
	return budget.SpareMirrorRoom(free, first, second)
}

// MirrorGrowth decides whether a mounted mirror grows. It grows beyond the minimum only while its replica is in sync, when growing needs no copying.
func MirrorGrowth(s *state.State, component string, used, free int64) budget.Growth {
	all := s.Replication.At(component)
	var spare int64
	if inSync := all.Nodes(state.Sync); len(inSync) > 0 {
		spare = desiredMirrorFreeSpace(s, free, all.Primary, inSync[0])
	}
	return budget.MirrorGrowth(used, free, s.PolicyOf(component).MirrorFree, spare)
}

// TellMirrorSize extends the plan's line for a new mirror with the disk space that the mirror takes, and how much of that is free for programs.
func TellMirrorSize(p *diff.Plan, s *state.State, x *Stakes) {
	i := slices.IndexFunc(p.Changes, func(c diff.Change) bool { return c.Service == state.MirrorService && c.Action == diff.ActStart })
	if i < 0 || x.mirrorService() == nil || s.Custody.Has(state.MirrorKey(p.System)) {
		return
	}
	used := x.mirroredBytes()
	size := x.minMirrorSize()
	if x.mirrorService().State.MirrorFree == 0 {
		primary, replica := x.MirrorNodes()
		size = max(size, used+desiredMirrorFreeSpace(s, -used, primary, replica))
	}
	p.Changes[i].Reasons = append(p.Changes[i].Reasons,
		fmt.Sprintf("the mirror takes about %s of disk space on each node, of which programs see %s free (set by mirror_free)", diff.FormatDiskSize(size), diff.FormatDiskSize(size-used)))
}
