package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file has the placement rules in which a mirror (a disk replicated by DRBD) differs from a database server with replicas.

// whyNodeCannotStoreMirror returns why a node cannot store either side of a mirror. It returns "" if the node can, or if s is not a mirror.
func (c *composer) whyNodeCannotStoreMirror(s *config.Service, id string) string {
	if !s.IsMirror() {
		return ""
	}
	n := c.in.State.Nodes.At(id)
	all := c.in.State.Replication.At(c.in.custodyKeyOf(s))
	if _, has := all.Replica(id); has || all.Primary == id {
		return ""
	}
	if n.Attributes[state.AttrModules] != "" && !query.NodeAnnounces(n, state.AttrModules, types.Mirror) {
		return cmp.Or(n.Attributes[inventory.AttrNoMirror], "the node has no DRBD: a mirror needs the packages "+strings.Join(inventory.MirrorPackages, " and ")+", and an agent that runs as root")
	}
	size := c.minMirrorSize()
	if disk, known := snapshots.AnnouncedDisk(n); known && disk.Left() < size && !c.in.isThere(s, id) && query.NewestInstance(c.in.State, c.in.custodyKeyOf(s)).Node != id {
		return describeMirrorSpaceShortage(disk, size)
	}
	if s.State == nil { // The caller is nodeExclusionReasons, which ignores pinned nodes, and so cannot judge a pair of nodes.
		return ""
	}
	return c.whyNodesCannotShareMirror(s, all.Primary, id)
}

// whyNodesCannotShareMirror returns why the node id must not mount a file system that the node primary has written, or "" if it may.
func (c *composer) whyNodesCannotShareMirror(s *config.Service, primary, id string) string {
	from, isMember := c.in.State.Nodes.Get(primary)
	if !isMember {
		return ""
	}
	n := c.in.State.Nodes.At(id)
	pins := c.pinnedNodes(s)
	if pinsBoth := slices.Contains(pins, primary) && slices.Contains(pins, id); from.Server != n.Server && !pinsBoth {
		return fmt.Sprintf("the node is a %s and %s is a %s: a compromised worker could attack a manager's kernel through the mirrored file system, so a worker and a manager share a mirror only if a pin lists both nodes", n.Role(), from.Name, from.Role())
	}
	return architectureMismatch(n, from)
}

// wantedMirrorReplica returns the node that should have a mirror's replica. DRBD connects only two nodes, so the old replica is removed before the
// new one is in sync.
func (x *replicaPlanner) wantedMirrorReplica() []string {
	if next := x.switchoverTargetNode(); next != "" {
		return []string{next}
	}
	if good := x.fillToReplicaCount(x.replication.Nodes()); len(good) > 0 {
		return good[:1]
	}
	members := slices.DeleteFunc(x.replication.Nodes(), func(id string) bool { return !x.in.State.IsMember(id) })
	return members[:min(len(members), 1)]
}

// reportMissingMirrorReplica rejects a new mirror for which there is no second node. For a deployed mirror or an automatic adaptation it only warns,
// because the deployment has not caused the shortage.
func (x *replicaPlanner) reportMissingMirrorReplica() {
	if isDeployed := x.in.State.PolicyOf(x.in.custodyKeyOf(x.server)).Replicas > 0; isDeployed || x.in.Adapt {
		x.warn("no node can store the mirror's replica now (%s)", x.describeUnsuitableNodes())
		return
	}
	d := config.Problem(x.server.Range, fmt.Sprintf("the data on %s should be mirrored, but no second node can store the mirror", x.info[x.replication.Primary].Name),
		"Fix the cause on one of the nodes, add a node, or remove the setting mirror.")
	d.Detail = x.describeUnsuitableNodes() + "."
	x.diags = append(x.diags, d)
}
