package state

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// GoAway announces that a node's agent shuts down for a short time and leaves its services running. The node is not
// marked down during that time. GoAway raises the node's epoch, so commands from the earlier epoch are refused.
type GoAway struct {
	ID     string        `cbor:"1,keyasint"`
	Epoch  uint64        `cbor:"2,keyasint"`
	Within time.Duration `cbor:"3,keyasint"` // counted from the request
	At     time.Time     `cbor:"4,keyasint"`
	Voters []string      `cbor:"5,keyasint"` // node ids of the raft voters
}

// ComeBack ends an absence.
type ComeBack struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
}

// SwitchOff says that a node has stopped its services because its machine is shutting down. They may start elsewhere at once.
type SwitchOff struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
	// Saved is nil if the node has saved nothing. Since Version 17.
	Saved *SavedStates `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// SavedStates has, by component, the key of the snapshot that a node took after the stop.
type SavedStates struct {
	Snapshots map[string]string `cbor:"1,keyasint,omitempty"`
}

func (GoAway) command()    {}
func (ComeBack) command()  {}
func (SwitchOff) command() {}

// upIn returns a member that is up and in the given epoch, or else the refusal. It is for commands that need Version 3.
func upIn(s *State, id string, epoch uint64) (n Node, refused Result) {
	n, ok := s.Nodes.Get(id)
	switch {
	case s.Version < secondRelease:
		refused = refuse(ErrInvalid, "every node must be upgraded first")
	case !ok:
		refused = refuse(ErrUnknown, "node %s is not a member", id)
	case n.Down || n.Epoch != epoch:
		refused = refuse(ErrEpoch, "node %s is in epoch %d", n.Name, n.Epoch)
	}
	return n, refused
}

func (t *tx) goAway(c GoAway) Result {
	n, refused := upIn(t.s, c.ID, c.Epoch)
	switch {
	case refused.Code != OK:
		return refused
	case c.Within <= 0:
		return refuse(ErrInvalid, "an absence has a length")
	}
	if why := MayBeAway(t.s, c.ID, c.Voters); why != "" {
		return refuse(ErrGate, "%s", why)
	}
	n.Away, n.BackBy, n.Epoch = c.Within, c.At.Add(c.Within), n.Epoch+1
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{}
}

// MayBeAway returns why a node's absence would cost the cluster its quorum; "" if it would not. A cluster without a
// quorum may be recovered from a log that lacks the absence. It would then start services elsewhere that still run on
// the node. The only node of a cluster may always be away: no other node could do that.
func MayBeAway(s *State, id string, voters []string) string {
	others := 0
	for _, n := range s.Nodes.All() {
		if n.ID != id && !n.Left && !n.Removed {
			others++
		}
	}
	if others == 0 || !slices.Contains(voters, id) {
		return ""
	}
	here := 0
	for _, v := range voters {
		if n, member := s.Nodes.Get(v); member && v != id && !n.Down && n.Away == 0 {
			here++
		}
	}
	if here > len(voters)/2 {
		return ""
	}
	return fmt.Sprintf("without it %d of %d voters are there, and nothing could be decided", here, len(voters))
}

func (t *tx) comeBack(c ComeBack) Result {
	n, refused := upIn(t.s, c.ID, c.Epoch)
	if refused.Code != OK {
		return refused
	}
	n.Away, n.BackBy = 0, time.Time{}
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{}
}

// switchOff marks a node as down and fenced, because the node itself reported that nothing runs there.
func (t *tx) switchOff(c SwitchOff) Result {
	n, refused := upIn(t.s, c.ID, c.Epoch)
	if refused.Code != OK {
		return refused
	}
	n.Off, n.Down, n.Fenced, n.Away, n.BackBy, n.Epoch = true, true, true, 0, time.Time{}, n.Epoch+1
	if c.Saved != nil {
		n.Saved = maps.Clone(c.Saved.Snapshots)
	}
	maps.DeleteFunc(n.Saved, func(component, key string) bool {
		return t.s.Version < fifthRelease || t.s.Custody.At(component).Node != n.ID || !t.s.Snapshots.Has(key)
	})
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	expireLeasesUpToDuration(t.s, n.ID, Unlimited)
	t.lose(n.ID, "node "+n.Name+" was switched off")
	return Result{}
}
