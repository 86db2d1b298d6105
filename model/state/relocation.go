package state

import (
	"cmp"
	"slices"
)

// Move is the unfinished move of a service to another node. It ends when the service serves again, and passes from an instance that fails to the next.
type Move struct {
	From  string   `cbor:"1,keyasint"`           // the node on which the service last served
	Tried []string `cbor:"2,keyasint,omitempty"` // the nodes on which it has not come up since
}

// IsZero lets the encoding omit a Move that has ended.
func (m Move) IsZero() bool { return m.From == "" && len(m.Tried) == 0 }

// DrainFailure names the system of a service that could not leave a node, and says why.
type DrainFailure struct {
	System string `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint"`
}

// IsMovingAway reports whether r is to take the place of an instance on another node, and does not serve yet.
func (r Instance) IsMovingAway() bool {
	return !r.Obsolete && r.Move.From != "" && r.Move.From != r.Node
}

func (r Instance) isWhereItBelongs() bool { return r.Serves() || r.Rests() || r.Phase == Done }

// HasUnfinishedMoveFrom reports whether a service that has left a node may still have to go back there.
func HasUnfinishedMoveFrom(s *State, node string) bool {
	for key := range s.Unsettled.All() {
		if r := s.Instances.At(instanceOfServiceKey(key)); r.IsMovingAway() && r.Move.From == node {
			return true
		}
	}
	return false
}

// relocation has the instances of one service that a generation ends and begins in different slots.
type relocation struct{ left, arrived []Instance }

// recordRelocations runs after a generation's instances were added, and before those that it replaces are retired.
func (t *tx) recordRelocations(g Generation, nodeBound []string) {
	if t.s.Version < eighthRelease {
		return
	}
	gone, byService := map[Slot]Instance{}, map[string]relocation{}
	for _, key := range g.Gone {
		if old, ok := t.s.Instances.Get(key); ok {
			gone[old.Slot()] = old
		}
	}
	for _, key := range g.Added {
		r := t.s.Instances.At(key)
		if old, staysInSlot := gone[r.Slot()]; staysInSlot {
			delete(gone, r.Slot())
			t.passMove(old, r)
			continue
		}
		x := byService[r.Service]
		byService[r.Service] = relocation{x.left, append(x.arrived, r)}
	}
	for _, old := range gone {
		x := byService[old.Service]
		byService[old.Service] = relocation{append(x.left, old), x.arrived}
	}
	byIndex := func(a, b Instance) int { return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Key, b.Key)) }
	for _, service := range SortedKeys(byService) {
		x := byService[service]
		slices.SortFunc(x.left, byIndex)
		slices.SortFunc(x.arrived, byIndex)
		for i := range min(len(x.left), len(x.arrived)) {
			t.passMove(x.left[i], x.arrived[i])
		}
		t.relocateOwnFiles(g, service, x, slices.Contains(nodeBound, service))
	}
}

// passMove begins or continues a move, if r replaces an instance on another node or one that was moving. A service that did not work has nothing
// to go back to.
func (t *tx) passMove(old, r Instance) {
	switch {
	case r.isWhereItBelongs() || r.Job:
		return
	case old.Node == r.Node:
		r.Move = old.Move
	case old.IsMovingAway():
		r.Move = Move{From: old.Move.From, Tried: append(slices.Clip(old.Move.Tried), old.Node)}
	case old.Phase != Failed && old.Phase != Lost:
		r.Move = Move{From: old.Node}
	}
	if r.Move.From == "" {
		return
	}
	if isNew := r.ServedIn == 0 && r.Halted == "" && r.Exit == nil; isNew && old.Trial && r.IsMovingAway() && r.Update != nil && r.Update.Steady > 0 {
		r.Trial = true // although the instance that served has stopped by now
	}
	putInstance(t.s, r)
}
