package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A system that leaves a drained node keeps serving until its move begins, and is down for longer the more systems move with it. So the leader lets
// only a few move at a time. A system that has lost an instance gains nothing from waiting, and never waits.
const (
	// SystemsAtOnce is how many systems may be moving before the others wait on their drained node.
	SystemsAtOnce = 2
	// MovePatience is how long one move counts towards SystemsAtOnce, so that a large or stuck move cannot hold up a drain.
	MovePatience = 30 * time.Second
)

// awaitsTurnToMove reports whether a system stays on a drained node for now, because enough other systems are moving.
func (d *decision) awaitsTurnToMove(sys state.System, in state.Intent) bool {
	return in.Outcome.Final() && d.isWholeOnDrainedNode(sys.Name) && d.countMovingSystems() >= SystemsAtOnce
}

// isWholeOnDrainedNode reports whether a system has an instance on a drained node, and none that is lost or on its way.
func (d *decision) isWholeOnDrainedNode(system string) bool {
	for range d.s.Unsettled.Prefix(system + "/") {
		return false
	}
	return slices.ContainsFunc(d.s.SystemInstances(system), func(r state.Instance) bool { return d.s.Nodes.At(r.Node).Draining })
}

// countMovingSystems counts the systems whose adaptation is still bringing up an instance. An instance that is only being observed costs the nodes
// nothing, and does not count.
func (d *decision) countMovingSystems() (count int) {
	isNew := func(r state.Instance) bool { return !r.Obsolete && r.Halted == "" }
	for name, sys := range d.s.Systems.All() {
		if g, _ := d.s.Generation(name, sys.Generation); g.Kind != state.KindAdapt {
			continue
		}
		isMoving := slices.ContainsFunc([]state.Phase{state.Planned, state.Prepared, state.Restoring, state.Restored, state.Starting}, func(p state.Phase) bool {
			return d.s.HasInstanceIn(name, p, isNew)
		})
		if isMoving && !d.hasConditionLasted(fmt.Sprintf("move/%s/%d", name, sys.Generation), MovePatience) {
			count++
		}
	}
	return count
}
