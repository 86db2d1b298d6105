package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides when data can move onto a mirror (a disk replicated by DRBD), and when a system continues without its mirror.

func describeMirrorSpaceShortage(d budget.Disk, size int64) string {
	return fmt.Sprintf("the node's disk has %d MB free beyond its reserve, but the mirror needs %d MB", max(d.Left(), 0)>>20, size>>20)
}

// NoRoomForPartner returns the reasons if no candidate for the replica of a system's new mirror has size bytes of free disk space. Otherwise it
// returns "".
func NoRoomForPartner(parse config.Parser, s *state.State, system string, size int64) string {
	x := deployedReplicaPlanner(parse, s, state.MirrorKey(system))
	if x == nil {
		return ""
	}
	var reasons []string
	for _, id := range x.usableNodes(x.nodes) {
		d, known := snapshots.AnnouncedDisk(s.Nodes.At(id))
		if !known || d.Left() >= size {
			return ""
		}
		reasons = append(reasons, s.NodeName(id)+": "+describeMirrorSpaceShortage(d, size))
	}
	return strings.Join(reasons[:min(len(reasons), maxObstacles)], "; ")
}

// warnOfStrictMirrorPause warns that services pause if their data moves onto a new strict mirror, which accepts no writes until it is in sync.
func (c *composer) warnOfStrictMirrorPause(mirror *config.Service) {
	isInUse := func(s *config.Service) bool { return s.OnMirror() && c.in.custodian(s) != "" }
	if mirror.State.Strict && !c.in.State.Custody.Has(c.in.custodyKeyOf(mirror)) && slices.ContainsFunc(c.services, isInUse) {
		c.warn("because the mirror is strict, the services pause until all data has been copied to the second node: to shorten the pause, add strict only after the mirror is in sync")
	}
}

// dropMirrorIfImpossible removes the mirror from the recovered model, unless two nodes can store it.
func (c *recoveryPlanner) dropMirrorIfImpossible() {
	mirror := c.model.Service(state.MirrorService)
	if mirror == nil || !mirror.IsMirror() || c.inputIgnoringRules(c.minimalRulesToIgnore()).dryRunPlacement().hasNodesForMirror() {
		return
	}
	for name, s := range c.services {
		if c.model.Service(name).OnMirror() {
			s.addNote("the setting mirror is ignored, because it needs two nodes with DRBD and enough disk space: deploy again when the cluster has two such nodes")
		}
	}
	delete(c.services, mirror.Name)
	c.model = c.model.WithoutMirror()
	c.adaptation.Waived = append(c.adaptation.Waived, state.Waiver{Service: mirror.Name, Rule: state.RuleMirror})
}

// hasNodesForMirror reports whether a trial placement has found a node for the mirror, and another node can store its replica.
func (c *composer) hasNodesForMirror() bool {
	mirror := c.in.Model.Service(state.MirrorService)
	if len(c.where[mirror.Name]) == 0 {
		return false
	}
	x := &replicaPlanner{composer: c, trusted: c.dataAccessRules(), server: mirror, taken: resourcesByNode{}, excluded: c.nodeExclusionReasons(mirror)}
	x.replication.Primary = c.where[mirror.Name][0]
	return len(x.fillToReplicaCount(nil)) > 0
}

// withMirrorKeptAfterRollback returns a deployment's model m with a mirror for the data that an automatic rollback could not move off the mirror. This
// lasts until a user deploys again. m may be nil.
func withMirrorKeptAfterRollback(s *state.State, in state.Intent, m *config.Model) *config.Model {
	mirror := state.MirrorKey(in.System)
	if m == nil || !s.Custody.Has(mirror) {
		return m
	}
	var staying []string
	if in.Kind == state.KindAuto && !in.Outcome.Final() {
		staying = timelines.CannotLeave(s, mirror)
	}
	specs, _ := query.IntentInstances(s, in)
	for _, r := range specs {
		if declared := m.Service(r.Service); r.OnMirror() && declared != nil && !declared.OnMirror() {
			staying = append(staying, r.Service)
		}
	}
	if len(staying) == 0 {
		return m
	}
	parse := func(src state.Source) (*config.Model, config.Diagnostics) {
		return config.Parse(src, config.Known{Modules: config.Types(), Deployed: true, Mirrored: staying})
	}
	mirrored, _ := transplant.Parser(parse, in.Source.Transplant)(in.Source)
	return cmp.Or(mirrored, m)
}

// withoutLostMirror returns a deployment's model m without its mirror if the data continues from snapshots, and no node that is up has DRBD. This
// lasts until a user deploys again. m may be nil.
func withoutLostMirror(s *state.State, in state.Intent, m *config.Model) *config.Model {
	if m == nil || !slices.ContainsFunc(m.Services, (*config.Service).IsMirror) {
		return m
	}
	specs, _ := query.IntentInstances(s, in)
	doesWithout := slices.ContainsFunc(specs, func(r state.InstanceSpec) bool {
		return !r.OnMirror() && m.Service(r.Service) != nil && m.Service(r.Service).OnMirror()
	})
	isTakenOver := func(x *config.Service) bool {
		held := s.Custody.At(state.CustodyKey(in.System, x.Name, x.Type))
		return x.OnMirror() && (held.TakingOver() || held.LostWith != "")
	}
	isLost := !s.Custody.Has(state.MirrorKey(in.System)) && slices.ContainsFunc(m.Services, isTakenOver)
	if doesWithout || isLost && !anyLiveNodeHasDRBD(s) {
		return m.WithoutMirror()
	}
	return m
}

func anyLiveNodeHasDRBD(s *state.State) bool {
	for id, n := range s.Nodes.All() {
		if s.IsMember(id) && !n.Down && (n.Attributes[state.AttrModules] == "" || query.NodeAnnounces(n, state.AttrModules, types.Mirror)) {
			return true
		}
	}
	return false
}
