package reconcile

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// fenceDownNode returns the command that declares a down node's lease expired, once enough time has passed. No leader grants a lease to a node that is down
// in its State, so this leader's last grant was requested before it saw the node down. An earlier leader may have applied that entry later, so
// its last grant counts as made at this leader's election.
func (d *decision) fenceDownNode(n state.Node) []state.Command {
	ago, known := d.v.goneFor(n)
	ago = min(ago, d.now.Sub(d.v.Elected))
	switch {
	case !known || n.Fenced && state.AwaitsExpiry(d.s, n.ID): // wait until the fenced node's service leases expire: fencing a removed node a second time deletes it from State
		return nil
	case ago < FenceAfter:
		d.wakeAt(d.now.Add(FenceAfter - ago))
		return nil
	}
	return []state.Command{state.Fence{ID: n.ID, Epoch: n.Epoch}}
}

// hasBeenFencedFor reports whether this leader has seen the node fenced for at least wait. If not, it schedules a wake-up for that time.
func (d *decision) hasBeenFencedFor(n state.Node, wait time.Duration) bool {
	return d.hasConditionLasted(fmt.Sprintf("fenced/%s/%d", n.ID, n.Epoch), wait)
}

// expireLeases ends each service lease whose node has been fenced for the length of the lease's term.
func (d *decision) expireLeases() {
	over := map[string]time.Duration{}
	for _, l := range d.s.Leases.Refs("") {
		if n := d.s.Nodes.At(l.Holder); n.Fenced && l.Binds() && l.Term != state.Unlimited && d.hasBeenFencedFor(n, l.Term) {
			over[n.ID] = max(over[n.ID], l.Term)
		}
	}
	for _, id := range state.SortedKeys(over) {
		d.cmds = append(d.cmds, state.ExpireLeases{Node: id, Epoch: d.s.Nodes.At(id).Epoch, Term: over[id]})
	}
}
