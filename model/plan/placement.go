package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file prepares the problem for package placement: the allowed nodes of each service (refusal), their capacity,
// and anti-affinity rules. That package then chooses the nodes.

// unit is what is placed as one: a service, or a group of which all must be on one node.
type unit struct {
	services []*config.Service
	group    *group // nil: a single service, or a member of a group that is not placed as a unit
}

func (u unit) name() string {
	names := make([]string, len(u.services))
	for i, s := range u.services {
		names[i] = s.Name
	}
	return strings.Join(names, "+")
}

// layout is a composition's placement while it is made.
type layout struct {
	*composer
	units   []unit
	unitOf  map[string]int // by service
	problem placement.Problem
	solver  *placement.Solver
	domains map[string]int    // by attribute: number for rules
	shared  map[*string][]int // by a list of candidates: their numbers
}

// place decides the nodes of every service.
func (c *composer) place() {
	c.where, c.moved, c.avoided = map[string][]string{}, map[string]string{}, map[string][]string{}
	c.bind()
	all := c.services
	c.services = slices.DeleteFunc(slices.Clone(all), isHostPath)
	c.placeServices()
	c.services = all
	c.placeHostPaths(query.FilterServices(all, isHostPath))
}

func (c *composer) placeServices() {
	c.keepPrimariesAfterFailover()
	c.relocateAbandonedFailovers()
	c.redirectFailedMoves()
	c.returnToRecoveredNodes()
	c.findInstancesNotToReplace()
	l := &layout{composer: c, unitOf: map[string]int{}, domains: map[string]int{}, shared: map[*string][]int{}}
	l.buildProblem()
	if c.diags.HasErrors() {
		return
	}
	l.solver = placement.New(&l.problem)
	for _, name := range c.in.Explain {
		if i, ok := l.unitOf[name]; ok {
			l.solver.Explain(i)
		}
	}
	var first []int
	for i, u := range l.units {
		if g := c.bound[u.services[0].Name]; g == nil || g.single {
			first = append(first, i)
		}
	}
	l.keepRecoveredApplicationsTogether(first)
	l.assignUnits(first)
	for _, i := range l.followers() { // where they may go depends on where others are
		l.allow(i)
		l.assignUnits([]int{i})
	}
	c.warnings = append(c.warnings, l.solver.Notes()...)
	l.tellMoved()
	c.explained = l.explain()
	c.checkGroups()
	c.waitTogether()
	for name := range c.where {
		slices.SortFunc(c.where[name], c.byName)
	}
}

// buildProblem states the problem for package placement.
func (l *layout) buildProblem() {
	d := l.in.Model.Distribution
	l.problem = placement.Problem{Strategy: placement.Strategy(d.Strategy), Minimize: placement.Objective(d.Minimize), MoveCost: int64(d.MoveCost), Amount: quantity.Format}
	for _, s := range l.services {
		for name := range s.Needs {
			l.problem.Dimensions = append(l.problem.Dimensions, name)
		}
	}
	slices.Sort(l.problem.Dimensions)
	l.problem.Dimensions = slices.Compact(l.problem.Dimensions)
	if n := len(l.problem.Dimensions); n > maxResourceKinds && !l.in.Adapt {
		l.fail(config.NoRange, fmt.Sprintf("the services need %d different resources; the limit is %d", n, maxResourceKinds), "Use a constraint instead of a resource for anything that only one service needs.")
		return
	}
	l.problem.Dimension = max(slices.Index(l.problem.Dimensions, d.Resource), 0)
	l.poseNodes(d.Cost)
	l.domain(state.AttrZone) // the first domain, which spreading looks at
	seen := map[*group]bool{}
	for _, s := range l.services {
		u := unit{services: []*config.Service{s}}
		if g := l.bound[s.Name]; g != nil && g.single {
			if seen[g] {
				continue
			}
			seen[g], u = true, unit{services: g.members, group: g}
		}
		for _, m := range u.services {
			l.unitOf[m.Name] = len(l.units)
		}
		l.units = append(l.units, u)
	}
	l.problem.Items = make([]placement.Item, len(l.units))
	for i := range l.units {
		l.poseItem(i)
	}
	l.reserveRoomForReplicas()
	l.poseRules()
	l.addPortConflictRules()
	l.addApplicationAffinity()
}

func (l *layout) poseNodes(costAttribute string) {
	l.problem.Nodes = make([]placement.Node, len(l.nodes))
	for k, id := range l.nodes {
		info := l.info[id]
		n := placement.Node{ID: id, Name: info.Name, Capacity: make([]int64, len(l.problem.Dimensions)), Used: make([]int64, len(l.problem.Dimensions))}
		for d, name := range l.problem.Dimensions {
			n.Capacity[d], _ = quantity.Parse(info.Attributes[name].Text) // a value that is no amount counts as 0
		}
		n.Cost, _ = quantity.Parse(info.Attributes[costAttribute].Text)
		n.Headroom = l.in.Memory.freeMemoryOf(id)
		l.problem.Nodes[k] = n
	}
	for _, r := range l.in.State.Instances.All() { // other systems share the nodes
		k, member := l.index[r.Node]
		if r.System == l.in.System || r.Obsolete || !member {
			continue
		}
		l.problem.Nodes[k].Load++
		for d, name := range l.problem.Dimensions {
			l.problem.Nodes[k].Used[d] += r.Needs[name]
		}
	}
}

func (l *layout) poseItem(i int) {
	u := l.units[i]
	it := placement.Item{Name: u.name(), Size: len(u.services), Copies: u.services[0].Instances, Everywhere: u.services[0].All, DemandOn: l.resourceDemandsByNode(u)}
	if len(l.problem.Dimensions) > 0 {
		for _, s := range u.services {
			if len(s.Needs) > 0 && it.Demand == nil {
				it.Demand = make([]int64, len(l.problem.Dimensions))
			}
			for d, name := range l.problem.Dimensions {
				if n := s.Needs[name]; n > 0 {
					it.Demand[d] += n
				}
			}
		}
	}
	for _, s := range u.services {
		it.Weight = min(it.Weight+l.weight(s), math.MaxInt32)
		it.Footprint += l.in.Memory.largestMemoryUseOf(l.in.System, s.Name)
	}
	l.problem.Items[i] = it
	if g := l.bound[u.services[0].Name]; g == nil || g.single {
		l.allow(i)
	}
}

// weight returns what it costs to move a service: 1, and with state 10 more and 1 for each GiB of it.
func (l *layout) weight(s *config.Service) int64 {
	if s.State == nil || !s.State.Managed {
		return 1
	}
	w := int64(11)
	if snap, ok := l.in.State.NewestSnapshot(state.CustodyKey(l.in.System, s.Name, s.Type), func(state.Snapshot) bool { return true }); ok {
		w += snap.Size >> 30
	}
	return min(w, 100_000)
}

// allow says where a unit may go, and where it is.
func (l *layout) allow(i int) {
	u, it := l.units[i], &l.problem.Items[i]
	lead := u.services[0]
	allowed := l.nodesAbleToLoadData(u, l.withoutAvoidedNodes(lead, l.candidates(lead)))
	it.Allowed = l.numbers(allowed)
	var kept int
	for _, s := range l.in.heaviest(u.services) {
		for _, id := range l.formerNodes(i, s) {
			k, member := l.index[id]
			_, may := slices.BinarySearch(it.Allowed, k)
			switch {
			case !member || slices.Contains(it.Previous, k) || slices.Contains(it.Fixed, k):
			case may:
				it.Previous = append(it.Previous, k)
				kept++
			case (s.All || kept < it.Copies) && l.waits(u, id, allowed):
				it.Fixed = append(it.Fixed, k)
				kept++
			}
		}
	}
	l.pinInstancesDuringOutage(i)
	for _, s := range l.in.heaviest(u.services) { // prefer the node of the state: it needs no restore
		if k, member := l.index[l.in.home(s)]; member && !slices.Contains(it.Previous, k) {
			it.Previous = append(it.Previous, k)
		}
	}
	l.preferNodesStillRunning(i)
	l.constrainPrimaryPlacement(i)
	l.avoidRelayedPorts(i)
}

// numbers returns the indexes of nodes in l.nodes. Services with the same candidates share one list.
func (l *layout) numbers(ids []string) []int {
	if len(ids) == 0 {
		return nil
	}
	if known := l.shared[&ids[0]]; len(known) == len(ids) {
		return known
	}
	out := make([]int, len(ids))
	for k, id := range ids {
		out[k] = l.index[id]
	}
	l.shared[&ids[0]] = out
	return out
}

// waits reports whether a unit stays planned on a node that cannot take it now. The node may be down, and have its state or be
// its only option. It may be sick and the only option. Or the state was about to move there when the node with custody went down.
func (l *layout) waits(u unit, id string, allowed []string) bool {
	for _, s := range u.services {
		if !l.in.pinAllows(s.Name, l.in.State.NodeName(id)) {
			return false
		}
	}
	for _, s := range u.services {
		if (u.group != nil || !s.All) && l.waitsFor(s, id, allowed) {
			l.warn("%s stays on %s, which is down: %s", s.Name, l.in.State.NodeName(id), cmp.Or(l.whyHostPathExcludesNode(s, ""), l.in.whyWait(s, id)))
			return true
		}
		if n := l.in.State.Nodes.At(id); l.in.Adapt && n.TakesNothingNew() != "" && n.Takes() && len(allowed) == 0 {
			l.warn("%s waits for %s: %s", s.Name, n.Name, n.TakesNothingNew())
			return true
		}
		if l.awaitsState(s, id) {
			l.warn("%s on %s waits for node %s, which has its data and is down", s.Name, l.in.State.NodeName(id), l.in.State.NodeName(l.in.custodian(s)))
			return true
		}
	}
	return false
}

// domain numbers the values of an attribute, for rules.
func (l *layout) domain(attribute string) int {
	if attribute == "" || attribute == "name" {
		return 0
	}
	if d, known := l.domains[attribute]; known {
		return d
	}
	numbers, values := map[string]int{}, make([]int, len(l.nodes))
	for k, id := range l.nodes {
		v, has := l.info[id].Attributes[attribute]
		if !has {
			values[k] = -1
			continue
		}
		if _, known := numbers[v.Text]; !known {
			numbers[v.Text] = len(numbers)
		}
		values[k] = numbers[v.Text]
	}
	l.problem.Domains = append(l.problem.Domains, placement.Domain{Name: attribute, Values: values})
	l.domains[attribute] = len(l.problem.Domains)
	return l.domains[attribute]
}

// poseRules says what must be apart and what is linked.
func (l *layout) poseRules() {
	for i, u := range l.units {
		for _, s := range u.services {
			for _, attribute := range s.Distinct {
				l.problem.Apart = append(l.problem.Apart, placement.Apart{A: i, B: i, Domain: l.domain(attribute)})
			}
			for _, a := range s.Apart {
				l.poseApart(i, s, a)
			}
			for _, links := range []map[string]string{s.DependsOn, s.ConnectsTo} {
				for _, alias := range state.SortedKeys(links) {
					if j, placed := l.unitOf[links[alias]]; placed && j != i {
						l.problem.Links = append(l.problem.Links, [2]int{i, j})
					}
				}
			}
		}
	}
}

func (l *layout) poseApart(i int, s *config.Service, a config.AntiAffinity) {
	for _, other := range a.Services {
		j, placed := l.unitOf[other]
		switch {
		case placed && i == j:
			l.fail(a.Range, fmt.Sprintf("service %q must run apart from %q, but the two services must also share a node", s.Name, other), "One of the services uses an output of the other that is valid on only one node. Remove either that reference or the anti-affinity rule.")
		case placed:
			l.problem.Apart = append(l.problem.Apart, placement.Apart{A: i, B: j, Domain: l.domain(a.Attribute)})
		}
	}
}

// followers returns the services of groups that are not placed as one, dependencies first.
func (l *layout) followers() []int {
	var out []int
	for _, s := range l.placeOrder() {
		if g := l.bound[s.Name]; g != nil && !g.single {
			out = append(out, l.unitOf[s.Name])
		}
	}
	return out
}

// assignUnits places units, and notes their nodes or that they have none.
func (l *layout) assignUnits(units []int) {
	l.solver.Place(units)
	for _, i := range units {
		var ids []string
		for _, k := range l.solver.Where(i) {
			ids = append(ids, l.nodes[k])
		}
		ids = l.nodesOrCurrentPrimary(i, l.withUnreplacedDownNodes(i, ids))
		for _, s := range l.units[i].services {
			l.where[s.Name] = ids
		}
	}
	for _, i := range units {
		it, u := l.problem.Items[i], l.units[i]
		if missing := it.Copies - len(l.where[u.services[0].Name]); missing > 0 && !it.Everywhere && !l.shouldAbort() {
			l.lacks(i, missing)
		}
	}
}

// lacks reports a diagnostic that says why a unit has too few nodes.
func (l *layout) lacks(i, missing int) {
	u, it := l.units[i], l.problem.Items[i]
	if u.group != nil && len(it.Allowed) == 0 {
		for _, s := range u.services {
			if len(l.fitting(s)) == 0 {
				l.short(s, 1, 0, l.obstacles(i))
				return
			}
		}
		l.apart(u.group)
		return
	}
	l.short(u.services[0], missing, len(it.Allowed), l.obstacles(i))
}

// maxObstacles bounds the reasons of one diagnostic.
const maxObstacles = 10

// obstacles returns a text that says why a unit cannot have more nodes: each reason, with the nodes that it applies to.
func (l *layout) obstacles(i int) string {
	var reasons []string
	nodes := map[string][]string{}
	for k, id := range l.nodes {
		why := l.refusalOf(i, id)
		if why == "" {
			why = l.solver.Obstacle(i, k)
		}
		if why == "" {
			continue // the node has a copy
		}
		if nodes[why] == nil {
			reasons = append(reasons, why)
		}
		nodes[why] = append(nodes[why], l.info[id].Name)
	}
	var out []string
	for k, why := range reasons {
		if k == maxObstacles {
			out = append(out, fmt.Sprintf("and %d more reasons", len(reasons)-k))
			break
		}
		out = append(out, query.ShortList(nodes[why])+": "+why)
	}
	return strings.Join(out, "; ")
}

// tellMoved notes why instances leave nodes that take instances.
func (l *layout) tellMoved() {
	for i, u := range l.units {
		for _, s := range u.services {
			for _, id := range l.previous[s.Name] {
				if !slices.Contains(l.where[s.Name], id) {
					l.moved[diff.MovedKey(s.Name, id)] = cmp.Or(l.refusalOf(i, id), l.solver.Moved(i))
				}
			}
		}
	}
}

// explain returns the reasons for the services that were asked about.
func (l *layout) explain() []diff.Placement {
	var out []diff.Placement
	for _, name := range l.in.Explain {
		i, ok := l.unitOf[name]
		if !ok {
			continue
		}
		p := diff.Placement{Service: name}
		for k, id := range l.nodes {
			if slices.Contains(l.where[name], id) {
				p.On = append(p.On, diff.NodeReason{Node: id, Why: l.together(i, l.solver.Reason(i, k))})
				continue
			}
			why := l.refusalOf(i, id)
			if why == "" {
				why = l.solver.Reason(i, k)
			}
			p.Not = append(p.Not, diff.NodeReason{Node: id, Why: why})
		}
		out = append(out, p)
	}
	return out
}

// together adds to a reason the names of the services that are placed as one unit.
func (l *layout) together(i int, why string) string {
	if u := l.units[i]; len(u.services) > 1 {
		var names []string
		for _, s := range u.services {
			names = append(names, s.Name)
		}
		return why + " (placed as one: " + strings.Join(names, ", ") + ")"
	}
	return why
}

// refusalOf returns why a unit may not go to a node; "" if it may.
func (l *layout) refusalOf(i int, id string) string {
	u := l.units[i]
	for _, s := range u.services {
		if why := cmp.Or(l.refusal(s, id), lackOf(s, l.info[id]), l.reasonNodeCannotLoadData(s, id)); why != "" {
			if len(u.services) > 1 {
				return s.Name + ": " + why
			}
			return why
		}
	}
	return l.separation(i, id)
}

// separation names a service that is not on a node although unit i needs it there; "" if there is none.
func (l *layout) separation(i int, id string) string {
	u := l.units[i]
	if g := l.bound[u.services[0].Name]; g != nil && !g.single {
		for _, use := range g.uses {
			if use.service == u.services[0] && !slices.Contains(l.where[use.target.Name], id) {
				return fmt.Sprintf("%s does not run on this node, and %s needs %s on the same node to use %s", use.target.Name, use.service.Name, use.target.Name, use)
			}
		}
	}
	return ""
}

// refusal returns why a service may not go to a node, regardless of other services; "" if it may.
func (c *composer) refusal(s *config.Service, id string) string {
	n := c.in.State.Nodes.At(id)
	switch {
	case n.Left:
		return "the node has left the cluster"
	case n.Down:
		return "the node is down"
	case n.Draining:
		return "the node is drained"
	}
	return cmp.Or(c.mismatch(s, id), c.portConflict(s, id))
}

// mismatch returns why a node does not suit a service even while it is up; "" if it does.
func (c *composer) mismatch(s *config.Service, id string) string {
	if why := c.mismatchOfNode(s, id); why != "" {
		return why
	}
	if why := c.whyNotAllowed(s, id); why != "" {
		return why
	}
	return c.mismatchOfNeeds(s, id)
}

// mismatchOfNode returns why a node cannot run such a service at all, or why the model excludes the node.
func (c *composer) mismatchOfNode(s *config.Service, id string) string {
	n := c.in.State.Nodes.At(id)
	switch {
	case !n.Accepts(c.in.System):
		return dedicatedWorkerReason
	case n.TakesNothingNew() != "" && !c.in.isThere(s, id):
		return n.TakesNothingNew()
	case lacksSystemd(s, n):
		return "the node does not run systemd, or its agent is not root"
	case needsRootAgent(s) && n.Attributes[state.AttrImages] == "no" && !c.in.isThere(s, id):
		return `the node's agent is not root or may not mount file systems, which container images and ports with "to" require`
	case s.IsContainer() && !n.RunsContainers() && !(c.in.Adapt && c.in.isThere(s, id)):
		return "the node cannot run containers: install the package runc on it; if runc is installed, run isonomia doctor on that node to find the cause"
	case mountsNixStore(s) && n.Attributes[state.AttrImages] == "no" && !c.in.isThere(s, id):
		return "the node's agent is not root or may not mount file systems, which programs from the Nix store require"
	case c.withholdsSiteFrom(s, n):
		return "the node is a worker that serves no ingress with these files"
	case !c.declares(n.Name):
		return "the model has node blocks, but none for this node"
	case !c.in.pinAllows(s.Name, n.Name):
		if pins, applies := c.declaredPinnedNodes(s); applies {
			return "pinned to " + query.ShortList(pins)
		}
		return "the node is not allowed to store the data of a database server that is pinned to other nodes"
	}
	return ""
}

// mismatchOfNeeds returns why a node lacks the data, the software or the attributes that a service needs.
func (c *composer) mismatchOfNeeds(s *config.Service, id string) string {
	if why := cmp.Or(c.in.whyConversionExcludesNode(s, id), c.whyHostPathExcludesNode(s, id), c.whyPublishedIPExcludesNode(s, id), lacksWhatItNeeds(c, s, id), c.whyNodeCannotRunPrimary(s, id), c.whyNodeCannotStoreMirror(s, id)); why != "" {
		return why
	}
	if holder := c.in.custodian(s); holder != "" && holder != id && !canLeave(c.in.State, holder) {
		return fmt.Sprintf("the service's data is on %s and cannot be moved now", c.in.State.NodeName(holder))
	}
	if why := c.unstick(s, id); why != "" {
		return why
	}
	if len(s.Packages)+len(s.Uses) > 0 {
		if why := lacksPackage(c, s, config.SystemOf(c.attributes(id))); why != "" {
			return why
		}
	}
	info := c.info[id]
	for _, attribute := range s.Distinct {
		if _, has := info.Attributes[attribute]; !has && attribute != "name" {
			return "the node has no attribute " + attribute + ", which distinct_property needs"
		}
	}
	for _, k := range s.Constraints {
		if why := inventory.ConstraintViolation(k, info, &c.used.steps); why != "" {
			return why
		}
	}
	for _, name := range state.SortedKeys(s.Needs) {
		v, has := info.Attributes[name]
		if !has {
			return "the node has no " + name
		}
		if _, err := quantity.Parse(v.Text); err != nil {
			return fmt.Sprintf("the node's %s is %q, which is not a valid amount", name, v.Text)
		}
	}
	return ""
}

// isThere reports whether a node has the service's state, or an instance of it that is more than planned.
func (in Compose) isThere(s *config.Service, id string) bool {
	there := func(r state.Instance) bool { return r.Node == id && (r.Phase != state.Planned || r.MayRun) }
	if s.Mirrored && in.State.Custody.At(state.MirrorKey(in.System)).Node == id {
		return true
	}
	if s.Carried && in.home(in.Model.Service(s.Container)) == id {
		return true
	}
	return in.home(s) == id || slices.ContainsFunc(in.State.ServiceInstances(in.System, s.Name), there)
}

// unstick returns why a sticky service may not move to a node; "" if it may.
func (c *composer) unstick(s *config.Service, id string) string {
	sticky := c.in.Model.Distribution.Sticky
	stuck := sticky == config.StickyAll || sticky == config.StickyStateful && s.State != nil && s.State.Managed
	if !stuck || len(c.previous[s.Name]) == 0 || slices.Contains(c.previous[s.Name], id) {
		return ""
	}
	return fmt.Sprintf("the service is deployed on %s and does not move (sticky = %q)", c.in.nodeNames(c.previous[s.Name]), sticky)
}

// lackOf describes a required program that the node is known to lack; "" if there is none.
func lackOf(s *config.Service, node inventory.NodeInfo) string {
	known := node.Attributes[state.AttrLacks].Text
	if known == "" {
		return ""
	}
	for _, r := range s.Requires {
		if slices.Contains(strings.Split(known, ", "), r.String()) {
			return "the node does not have " + r.String()
		}
	}
	return ""
}

// fitting returns the nodes that may take the service, regardless of other services, in name order. Services with the
// same requirements share one list.
func (c *composer) fitting(s *config.Service) []string {
	key := c.askedOf(s)
	ids, known := c.fits[key]
	if !known {
		var lacking []string
		for _, id := range c.nodes {
			switch {
			case c.refusal(s, id) != "":
			case lackOf(s, c.info[id]) != "":
				lacking = append(lacking, id)
			default:
				ids = append(ids, id)
			}
		}
		if len(ids) == 0 && c.in.Adapt {
			ids = lacking // the deployment fails there, and says why
		}
		c.fits[key] = ids
	}
	return ids
}

// askedOf returns a cache key with all properties of a service that refusal depends on.
func (c *composer) askedOf(s *config.Service) string {
	var b strings.Builder
	if pins, pinned := c.in.Model.Distribution.Pin[s.Name]; pinned {
		fmt.Fprintf(&b, "pin %q", pins)
	}
	if holder := c.in.custodian(s); holder != "" && !canLeave(c.in.State, holder) {
		b.WriteString(" state " + holder)
	}
	if c.in.Model.Distribution.Sticky != config.StickyNone {
		fmt.Fprintf(&b, " sticky %t %q", s.State != nil && s.State.Managed, c.previous[s.Name])
	}
	if len(c.fixedPortsForPlacement(s)) > 0 {
		b.WriteString(" ports of " + s.Name)
	}
	if s.Replicates() || c.in.replicaConversionSource(s) != "" {
		b.WriteString(" server " + s.Name)
	}
	if len(c.ingressesWithFilesOf(s)) > 0 {
		b.WriteString(" site " + s.Name)
	}
	if len(hostPathMounts(s))+len(publishedAddresses(s)) > 0 {
		b.WriteString(" paths and addresses of " + s.Name)
	}
	present := c.sick
	if asked, some := asks(s); some {
		fmt.Fprintf(&b, " rights of %s %v", s.Name, asked) // each service keeps the rights that it has
		present = c.nodes
	}
	if needsRootAgent(s) {
		b.WriteString(" image")
		present = c.nodes
	}
	if needsModule(s) && !saysWhere(s) && len(lacking(c, s.Type)) > 0 {
		b.WriteString(" type " + s.Type)
		present = c.nodes
	}
	for _, id := range present {
		if c.in.isThere(s, id) {
			b.WriteString(" there " + id)
		}
	}
	for _, p := range s.Packages {
		b.WriteString(" for " + p.System)
	}
	for _, system := range s.Systems(c.in.Packages) {
		b.WriteString(" has " + system)
	}
	for _, name := range s.Uses {
		b.WriteString(" uses " + name)
	}
	for _, r := range s.Requires {
		b.WriteString(" requires " + r.String())
	}
	for _, a := range s.Distinct {
		b.WriteString(" distinct " + a)
	}
	for _, k := range s.Constraints {
		b.WriteString(" " + strconv.Quote(k.Text))
	}
	for _, name := range state.SortedKeys(s.Needs) {
		b.WriteString(" needs " + name)
	}
	return b.String()
}

// waitsFor reports whether an instance stays planned on a down node: its state is there, or no other node may have it.
func (c *composer) waitsFor(s *config.Service, id string, allowed []string) bool {
	n, member := c.in.State.Nodes.Get(id)
	if !member || !n.Down || !c.in.pinAllows(s.Name, n.Name) {
		return false
	}
	return c.in.custodian(s) == id || len(allowed) == 0
}

// awaitsState reports whether an instance stays on the target node of a move, because the node with custody went down.
func (c *composer) awaitsState(s *config.Service, id string) bool {
	holder := c.in.custodian(s)
	n, member := c.in.State.Nodes.Get(id)
	return holder != "" && holder != id && !canLeave(c.in.State, holder) && member && n.Takes() && c.declares(n.Name) && c.in.pinAllows(s.Name, n.Name)
}

func (in Compose) whyWait(s *config.Service, id string) string {
	if in.custodian(s) == id {
		return "the service's data is on that node, and failover to a snapshot on another node is either turned off or not possible yet"
	}
	return "no other node may run the service"
}

func (in Compose) custodian(s *config.Service) string { return in.dataOwnershipForPlacement(s).Node }

// home returns the node where the state of a service is, or came from if it is on its way. It can start there without restoring.
func (in Compose) home(s *config.Service) string {
	cu := in.dataOwnershipForPlacement(s)
	return cmp.Or(cu.Node, cu.From)
}

// canLeave reports whether a state can be saved on the node that holds it.
func canLeave(s *state.State, holder string) bool {
	n, member := s.Nodes.Get(holder)
	return member && !n.Down && !n.Left
}

// candidates returns the nodes that may take the service together with what must be on its node, in name order.
func (c *composer) candidates(s *config.Service) []string {
	ids := c.fitting(s)
	g := c.bound[s.Name]
	if g == nil {
		return ids
	}
	if g.single {
		for _, m := range g.members {
			ids = query.Intersect(ids, c.fitting(m))
		}
		return ids
	}
	for _, u := range g.uses {
		if u.service == s {
			ids = query.Intersect(ids, c.where[u.target.Name])
		}
	}
	return ids
}

func (c *composer) byName(a, b string) int {
	return cmp.Or(cmp.Compare(c.in.State.NodeName(a), c.in.State.NodeName(b)), cmp.Compare(a, b))
}

// declares reports whether the model allows the node. A model without node blocks allows every member.
func (c *composer) declares(name string) bool {
	return len(c.in.Model.Nodes) == 0 || c.decls[name] != nil
}

func (in Compose) pinAllows(service, node string) bool {
	pins, pinned := in.Model.Distribution.Pin[service]
	return !pinned || slices.Contains(pins, node)
}

// waitTogether removes the placement of each service that needs the address of a service without a node. Only an
// adaptation can leave a service without a node.
func (c *composer) waitTogether() {
	for again := c.in.Adapt; again; {
		again = false
		for _, s := range c.services {
			if on := missing(c.where, s); on != "" && len(c.where[s.Name]) > 0 {
				for _, id := range c.where[s.Name] {
					c.moved[diff.MovedKey(s.Name, id)] = "the service waits for " + on
				}
				c.where[s.Name], again = nil, true
				c.warn("%s waits for %s", s.Name, on)
			}
		}
	}
}

// missing returns a service that s needs and that has no instance; "" = none. A dependency used as dep.ALIAS.all may have none.
func missing(where map[string][]string, s *config.Service) string {
	for _, links := range []map[string]string{s.DependsOn, s.ConnectsTo} {
		for _, alias := range state.SortedKeys(links) {
			if len(where[links[alias]]) == 0 && !s.UsesAll(alias) {
				return links[alias]
			}
		}
	}
	return ""
}

// short reports that fewer nodes fit than instances are wanted, with the reasons. In a deployment that is an error. In
// an adaptation it is a warning, and the missing instances wait.
func (c *composer) short(s *config.Service, missing, fitting int, obstacles string) {
	why := fmt.Sprintf("service %q needs %d instances, but only %d of the nodes may run it", s.Name, s.Instances, fitting)
	switch {
	case s.Instances == 1 && fitting == 0:
		why = fmt.Sprintf("no node may run service %q", s.Name)
	case s.Instances == 1:
		why = fmt.Sprintf("service %q cannot be placed on any node", s.Name)
	case fitting >= s.Instances:
		why = fmt.Sprintf("%d of the %d instances of service %q cannot be placed on any node", missing, s.Instances, s.Name)
	}
	if holder := c.in.custodian(s); holder != "" && !canLeave(c.in.State, holder) {
		why += fmt.Sprintf("; the service's data is on %s and cannot be moved now", c.in.State.NodeName(holder))
	}
	if c.in.Adapt {
		c.warn("%s; the service waits for a suitable node", why)
		return
	}
	hint := "Members that are up: " + strings.Join(c.in.upNames(), ", ") + "."
	if pins, _ := c.declaredPinnedNodes(s); len(pins) > 0 {
		hint = fmt.Sprintf("The service is pinned to %s. %s", strings.Join(pins, ", "), hint)
		if c.in.State.Nodes.At(c.in.custodian(s)).Down {
			hint += " To move it, deploy it without the pin, run isonomia restore --take-over, and then pin it again."
		}
	}
	d := config.Problem(s.Range, why, c.permissionHint(s, missing)+hint)
	if obstacles != "" {
		d.Detail = obstacles + "."
	}
	c.diags = append(c.diags, d)
}

func (in Compose) upNames() []string {
	var names []string
	for _, n := range in.State.Nodes.All() {
		if n.Takes() {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
