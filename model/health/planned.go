package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

type generationID struct {
	system string
	number uint64
}

// repairs reports whether a generation makes up for a loss. Other adaptations follow a person's command, such as a drain or a new
// secret, and may take their time as a deployment does.
func (e *examination) repairs(system string, number uint64) bool {
	g, _ := e.s.Generation(system, number)
	if g.Kind != state.KindAdapt {
		return false
	}
	if e.repairing == nil {
		e.repairing = map[generationID]bool{}
	}
	id := generationID{system, number}
	if _, known := e.repairing[id]; !known { // each of a thousand instances may ask
		e.repairing[id] = len(g.Gone) == 0 || slices.ContainsFunc(g.Gone, e.wasLost)
	}
	return e.repairing[id]
}

// wasLost reports whether an instance has ended other than by a drain, or by a successor on its node. That node may be back by now.
func (e *examination) wasLost(key string) bool {
	old := e.s.Specs.At(key)
	n := e.s.Nodes.At(old.Node)
	succeeds := func(r state.Instance) bool { return !r.Obsolete && r.Node == old.Node }
	if n.Left && !n.Removed { // it was drained first
		return false
	}
	return n.Down || !n.Draining && !slices.ContainsFunc(e.s.ServiceInstances(old.System, old.Service), succeeds)
}
