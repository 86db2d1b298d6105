package reconcile

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// BlipPatience is how long a node must have been down before healthy instances are restarted to give them the new address of a dependency.
const BlipPatience = 10 * time.Second

func (d *decision) recentlyDownNodes() (ids []string) {
	for id, n := range d.s.Nodes.All() {
		if !n.Down || n.Off || n.Left || n.Removed {
			continue
		}
		silent, watched := d.v.Silent[id]
		ago, known := d.v.goneFor(n)
		if !known {
			ago = max(silent-DownAfter, 0)
		}
		if ago < BlipPatience {
			d.wakeAt(d.now.Add(BlipPatience - ago))
		}
		if ago < BlipPatience || watched && !d.next.Flaps[id].Heard.IsZero() {
			ids = append(ids, id)
		}
	}
	return ids
}

// replanForReturningNodes returns the replanning commands for the nodes that cmds mark as up. They must be logged before cmds, because a node that is
// up stops the instances that State does not want there.
func (d *decision) replanForReturningNodes(cmds []state.Command) []state.Command {
	var back []string
	systems := map[string]bool{}
	for _, cmd := range cmds {
		up, ok := cmd.(state.MarkUp)
		if !ok {
			continue
		}
		back = append(back, up.ID)
		for _, r := range d.s.Instances.Refs(up.ID + "/") {
			if r.IsDisplaced() {
				systems[r.System] = true
			}
		}
	}
	for _, name := range state.SortedKeys(systems) {
		then := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Down, n.Fenced, n.Off = false, false, false; return n }, back...)
		in, _ := d.s.Intent(name, d.s.Systems.At(name).Intent)
		if p, diags := d.v.Memory.Repair(d.v.parser(), then, in, d.recentlyDownNodes()); !diags.HasErrors() && !p.Empty() {
			d.proposeAutomaticReplan(in, p)
		}
	}
	return d.cmds
}

func (d *decision) proposeAutomaticReplan(in state.Intent, p diff.Plan) {
	d.propose(p, diff.Draft{Kind: state.KindAdapt, Intent: in.Number, // the model's source and packages are omitted, because the deployment (intent) already stores them
		By: state.ByCluster, Why: cmp.Or(causes(p.Changes), "its reservations changed"), Origin: in.Origin})
}
