package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides when data can go onto a mirror, and when they go on without one.

func lacksMirrorRoom(d budget.Disk, size int64) string {
	return fmt.Sprintf("the node's disk has %d MB free beyond its reserve, but the mirror needs %d MB", max(d.Left(), 0)>>20, size>>20)
}

// NoRoomForPartner returns why none of the nodes that could have the second copy of a system's new mirror has room for it; else "".
func NoRoomForPartner(parse config.Parser, s *state.State, system string, size int64) string {
	x := deployedChoice(parse, s, state.MirrorKey(system))
	if x == nil {
		return ""
	}
	var reasons []string
	for _, id := range x.usable(x.nodes) {
		d, known := diskOf(s.Nodes.At(id))
		if !known || d.Left() >= size {
			return ""
		}
		reasons = append(reasons, s.NodeName(id)+": "+lacksMirrorRoom(d, size))
	}
	return strings.Join(reasons[:min(len(reasons), maxObstacles)], "; ")
}

// warnOfStrictMove tells of the pause if data that are in use go onto a new mirror that takes no write before its first copy.
func (c *composer) warnOfStrictMove(mirror *config.Service) {
	isInUse := func(s *config.Service) bool { return s.OnMirror() && c.in.custodian(s) != "" }
	if mirror.State.Strict && !c.in.State.Custody.Has(c.in.component(mirror)) && slices.ContainsFunc(c.services, isInUse) {
		c.warn("because the mirror is strict, the services pause until all data has been copied to the second node: to shorten the pause, add strict only after the mirror is in sync")
	}
}

// waiveMirror gives the mirror up unless two nodes can have it.
func (c *recoverer) waiveMirror() {
	mirror := c.model.Service(state.MirrorService)
	if mirror == nil || !mirror.IsMirror() || c.waiving(c.neededWaivers()).trial().canMirror() {
		return
	}
	for name, s := range c.services {
		if c.model.Service(name).OnMirror() {
			s.note("the setting mirror is ignored, because it needs two nodes with DRBD and enough disk space: deploy again when the cluster has two such nodes")
		}
	}
	delete(c.services, mirror.Name)
	c.model = c.model.WithoutMirror()
	c.fit.Waived = append(c.fit.Waived, state.Waiver{Service: mirror.Name, Rule: state.RuleMirror})
}

// canMirror reports whether a trial has placed the mirror, and a node is left for its replica.
func (c *composer) canMirror() bool {
	mirror := c.in.Model.Service(state.MirrorService)
	if c.in.State.Version < state.MirrorVersion || len(c.where[mirror.Name]) == 0 {
		return false
	}
	x := &replicaChoice{composer: c, trusted: c.trust(), server: mirror, taken: nodeNeeds{}, excluded: c.exclusions(mirror)}
	x.now.Primary = c.where[mirror.Name][0]
	return len(x.filled(nil)) > 0
}

// withStrandedStates returns an intent's model with a mirror for the states that an automatic rollback could not take off it.
// That lasts until a person deploys again. m may be nil.
func withStrandedStates(s *state.State, in state.Intent, m *config.Model) *config.Model {
	mirror := state.MirrorKey(in.System)
	if m == nil || !s.Custody.Has(mirror) {
		return m
	}
	var staying []string
	if in.Kind == state.KindAuto && !in.Outcome.Final() {
		staying = CannotLeave(s, mirror)
	}
	specs, _ := IntentInstances(s, in)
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
	mirrored, _ := transplanting(parse, in.Source.Transplant)(in.Source)
	return cmp.Or(mirrored, m)
}

// unlessMirrorIsLost returns an intent's model without its mirror if the data go on from snapshots, and no node that is up has DRBD.
// That lasts until a person deploys again. m may be nil.
func unlessMirrorIsLost(s *state.State, in state.Intent, m *config.Model) *config.Model {
	if m == nil || !slices.ContainsFunc(m.Services, (*config.Service).IsMirror) {
		return m
	}
	specs, _ := IntentInstances(s, in)
	doesWithout := slices.ContainsFunc(specs, func(r state.InstanceSpec) bool {
		return !r.OnMirror() && m.Service(r.Service) != nil && m.Service(r.Service).OnMirror()
	})
	isTakenOver := func(x *config.Service) bool {
		held := s.Custody.At(state.CustodyKey(in.System, x.Name, x.Type))
		return x.OnMirror() && (held.TakingOver() || held.LostWith != "")
	}
	isLost := !s.Custody.Has(state.MirrorKey(in.System)) && slices.ContainsFunc(m.Services, isTakenOver)
	if doesWithout || isLost && !hasDRBD(s) {
		return m.WithoutMirror()
	}
	return m
}

func hasDRBD(s *state.State) bool {
	for id, n := range s.Nodes.All() {
		if s.IsMember(id) && !n.Down && (n.Attributes[state.AttrModules] == "" || announces(n, state.AttrModules, types.Mirror)) {
			return true
		}
	}
	return false
}
