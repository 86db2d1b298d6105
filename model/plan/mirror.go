package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file has what sets a mirror apart from other servers with replicas.

// AttrNoMirror says why a node cannot have a mirror although it has the mirrorPackages. Models do not see it.
const AttrNoMirror = "isonomia_no_mirror"

var mirrorPackages = []string{"drbd-utils", "xfsprogs"}

func lacksMirrorPackages(n state.Node) bool {
	return n.Attributes[state.AttrModules] != "" && !announces(n, state.AttrModules, types.Mirror) && n.Attributes[AttrNoMirror] == ""
}

// mirroredBinds returns the binds of a service whose shared volumes lie on the mirror.
func mirroredBinds(binds state.Binds) state.Binds {
	list := binds.List()
	for i := range list {
		list[i].Mirrored = list[i].Shared != ""
	}
	return state.BindsOf(list)
}

// cannotMirror returns why a node can have neither side of a mirror; "" if it can, or if s is no mirror.
func (c *composer) cannotMirror(s *config.Service, id string) string {
	if !s.IsMirror() {
		return ""
	}
	n := c.in.State.Nodes.At(id)
	all := c.in.State.Replication.At(c.in.component(s))
	if _, has := all.Replica(id); has || all.Primary == id {
		return ""
	}
	if n.Attributes[state.AttrModules] != "" && !announces(n, state.AttrModules, types.Mirror) {
		return cmp.Or(n.Attributes[AttrNoMirror], "the node has no DRBD: a mirror needs the packages "+strings.Join(mirrorPackages, " and ")+", and an agent that runs as root")
	}
	size := c.leastMirrorSize()
	if disk, known := diskOf(n); known && disk.Left() < size && !c.in.isThere(s, id) && newestOf(c.in.State, c.in.component(s)).Node != id {
		return lacksMirrorRoom(disk, size)
	}
	if s.State == nil { // exclusions asks, without the pins
		return ""
	}
	return c.cannotPair(s, all.Primary, id)
}

// cannotPair returns why a node must not mount what another has written; "" if it may.
func (c *composer) cannotPair(s *config.Service, primary, id string) string {
	from, isMember := c.in.State.Nodes.Get(primary)
	if !isMember {
		return ""
	}
	n := c.in.State.Nodes.At(id)
	pins := c.pinnedNodes(s)
	if pinsBoth := slices.Contains(pins, primary) && slices.Contains(pins, id); from.Server != n.Server && !pinsBoth {
		return fmt.Sprintf("the node is a %s and %s is a %s: a compromised worker could attack a manager's kernel through the mirrored file system, so a worker and a manager share a mirror only if a pin lists both nodes", n.Role(), from.Name, from.Role())
	}
	return differsInArchitecture(n, from)
}

// wantedPartner is wanted for a mirror. DRBD joins two nodes, so the old replica goes before the new one is in sync.
func (x *replicaChoice) wantedPartner() []string {
	if next := x.nextPrimary(); next != "" {
		return []string{next}
	}
	if good := x.filled(x.now.Nodes()); len(good) > 0 {
		return good[:1]
	}
	members := slices.DeleteFunc(x.now.Nodes(), func(id string) bool { return !x.in.State.IsMember(id) })
	return members[:min(len(members), 1)]
}

// tellNoPartner refuses a new mirror that would have one node. A shortage that the deployment does not cause must not block it.
func (x *replicaChoice) tellNoPartner() {
	if isDeployed := x.in.State.PolicyOf(x.in.component(x.server)).Replicas > 0; isDeployed || x.in.Adapt {
		x.warn("no node can store the mirror's replica now (%s)", x.describeObstacles())
		return
	}
	d := config.Problem(x.server.Range, fmt.Sprintf("the data on %s should be mirrored, but no second node can store the mirror", x.info[x.now.Primary].Name),
		"Fix the cause on one of the nodes, add a node, or remove the setting mirror.")
	d.Detail = x.describeObstacles() + "."
	x.diags = append(x.diags, d)
}
