package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides how large a mirror is, and tells that in plans.

// mirroredBytes returns the size of the mirrored states, as far as their snapshots tell.
func (c *composer) mirroredBytes() (size int64) {
	for _, s := range c.services {
		if s.OnMirror() {
			newest, _ := c.in.State.NewestOwn(c.in.component(s), anySnapshot)
			size += newest.Size
		}
	}
	return size
}

// leastMirrorSize returns the room that a node needs for the model's mirror.
func (c *composer) leastMirrorSize() int64 {
	return budget.MirrorSizeWith(c.mirroredBytes(), c.in.Model.Service(state.MirrorService).State.MirrorFree)
}

// checkMirrorFree refuses to raise that setting of a deployed mirror beyond the room of its nodes. State does not have the
// mirror's size, so this counts on the most that the earlier setting has kept free.
func (c *composer) checkMirrorFree(mirror *config.Service) {
	all, exists := c.in.State.Replication.Get(c.in.component(mirror))
	was := cmp.Or(c.in.State.PolicyOf(c.in.component(mirror)).MirrorFree, budget.AmpleMirrorRoom)
	used := c.mirroredBytes()
	more := mirror.State.MirrorFree - (budget.MirrorSizeWith(used, was) - used)
	if !exists || more <= 0 {
		return
	}
	for _, id := range append([]string{all.Primary}, all.Nodes()...) {
		if d, known := diskOf(c.in.State.Nodes.At(id)); known && d.Left() < more {
			c.fail(mirror.Range, fmt.Sprintf("the new mirror_free needs at least %s more disk space on each node of the mirror, but %s has only %s available",
				diskSize(more), c.in.State.NodeName(id), diskSize(max(d.Left(), 0))), "Lower mirror_free, or free disk space on that node.")
			return
		}
	}
}

// spareMirrorRoom returns what a mirror on two nodes should have free; 0 if a node or its disk is not known.
func spareMirrorRoom(s *state.State, free int64, primary, replica string) int64 {
	first, knowsFirst := diskOf(s.Nodes.At(primary))
	second, knowsSecond := diskOf(s.Nodes.At(replica))
	if !knowsFirst || !knowsSecond {
		return 0
	}
	return budget.SpareMirrorRoom(free, first, second)
}

// MirrorGrowth decides whether a mounted mirror grows. It takes spare room only while its replica is in sync, when growing costs no copying.
func MirrorGrowth(s *state.State, component string, used, free int64) budget.Growth {
	all := s.Replication.At(component)
	var spare int64
	if inSync := all.Nodes(state.Sync); len(inSync) > 0 {
		spare = spareMirrorRoom(s, free, all.Primary, inSync[0])
	}
	return budget.MirrorGrowth(used, free, s.PolicyOf(component).MirrorFree, spare)
}

// TellMirrorSize adds to the change that makes a new mirror how much room that takes, and how much of it programs will find free.
func (p *Plan) TellMirrorSize(s *state.State, x *Stakes) {
	i := slices.IndexFunc(p.Changes, func(c Change) bool { return c.Service == state.MirrorService && c.Action == ActStart })
	if i < 0 || x.mirror() == nil || s.Custody.Has(state.MirrorKey(p.System)) {
		return
	}
	used := x.mirroredBytes()
	size := x.leastMirrorSize()
	if x.mirror().State.MirrorFree == 0 {
		primary, replica := x.MirrorNodes()
		size = max(size, used+spareMirrorRoom(s, -used, primary, replica))
	}
	p.Changes[i].Reasons = append(p.Changes[i].Reasons,
		fmt.Sprintf("the mirror takes about %s of disk space on each node, of which programs see %s free (set by mirror_free)", diskSize(size), diskSize(size-used)))
}

// mirrorFreeChange describes a change of that setting; nil if there is none, or if the mirror is new.
func mirrorFreeChange(was, is state.StatePolicy) []string {
	switch {
	case was.MirrorFree == is.MirrorFree || !was.Managed:
		return nil
	case is.MirrorFree == 0:
		return []string{"mirror_free returns to its default; the mirror does not shrink"}
	}
	return []string{fmt.Sprintf("the mirror grows on both nodes whenever less than %s is free, and never shrinks", diskSize(is.MirrorFree))}
}

func diskSize(bytes int64) string { return quantity.Format(state.AttrDisk, bytes*quantity.Milli) }
