package reconcile

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// fence declares that the lease of a node that is down is over. No leader grants a lease to a node that is down in its
// State, so this leader's last grant was requested before it saw the node down. An earlier leader may have applied
// the entry later than this one, so since Version 6 its last grant counts as made at this leader's election. Before
// that version each grant waits for a commit.
func (d *decision) fence(n state.Node) []state.Command {
	ago, known := d.v.goneFor(n)
	if d.s.Version >= 6 {
		ago = min(ago, d.now.Sub(d.v.Elected))
	}
	switch {
	case !known || n.Fenced && state.AwaitsExpiry(d.s, n.ID): // a removed node is fenced again to drop it
		return nil
	case ago < FenceAfter:
		d.wakeAt(d.now.Add(FenceAfter - ago))
		return nil
	}
	return []state.Command{state.Fence{ID: n.ID, Epoch: n.Epoch}}
}

// fencedFor reports whether this leader has seen a node fenced for that long; if not, it sets the wake-up.
func (d *decision) fencedFor(n state.Node, wait time.Duration) bool {
	return d.hasLasted(fmt.Sprintf("fenced/%s/%d", n.ID, n.Epoch), wait)
}

// expireLeases ends the leases whose holders have been fenced for their term.
func (d *decision) expireLeases() {
	over := map[string]time.Duration{}
	for _, l := range d.s.Leases.Refs("") {
		if n := d.s.Nodes.At(l.Holder); n.Fenced && l.Binds() && l.Term != state.Unlimited && d.fencedFor(n, l.Term) {
			over[n.ID] = max(over[n.ID], l.Term)
		}
	}
	for _, id := range state.SortedKeys(over) {
		d.cmds = append(d.cmds, state.ExpireLeases{Node: id, Epoch: d.s.Nodes.At(id).Epoch, Term: over[id]})
	}
}
