package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/cycles"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// validate checks what needs the whole model.
func (p *parser) validate() {
	p.mergeVolumesIntoDBServers()
	p.orderJobs()
	p.enterContainers()
	p.attachVolumesAndMounts()
	p.attachHostPaths()
	p.addMirroredDisk()
	checkPackages(p)
	checkIDs(p)
	p.assignAliasesAndNetworks()
	p.resolveSharedNetworks()
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		p.checkLinks(d)
		checkRun(p.rep, d)
		checkModule(p.rep, d)
		checkHealth(p.rep, d)
		checkState(p.rep, d)
		checkFailoverHasCopy(p.rep, d)
		checkExclusive(p.rep, d)
		p.checkAccept(d)
		p.checkOnDemand(d)
		checkInstancesPerNode(p.rep, d)
	}
	p.checkPins()
	p.checkPlacement()
	checkCycles(p.services, p.rep)
	for _, s := range p.model.Services {
		p.checkExprs(p.services[s.Name])
		p.checkLocalUses(p.services[s.Name])
		p.rejectPrivateSocketUse(p.services[s.Name])
		s.readsAll, s.reads = s.aliasesWithAll(), s.findAttributeReferences()
	}
}

func (p *parser) serviceNames() []string { return state.SortedKeys(p.services) }

func (p *parser) checkLinks(d *serviceDecl) {
	for _, l := range d.links {
		target, ok := p.services[l.target.text]
		if ok && target.Type == types.Package {
			p.rep.fail(l.target.at, fmt.Sprintf("Remove the package from %s. Use package.%s to get the path of its files.", l.relation, l.target.text), "service %q names %q in %s, but that is a package, which does not run", d.Name, l.target.text, l.relation)
		}
		if ok || p.rep.full() {
			continue
		}
		p.rep.add(Diagnostic{Summary: fmt.Sprintf("there is no service %q", l.target.text), Subject: toRange(l.target.at),
			Detail: fmt.Sprintf("Service %q lists the missing service in %s.", d.Name, l.relation),
			Hint:   suggest.WayOut(l.target.text, slices.DeleteFunc(p.serviceNames(), func(s string) bool { return s == d.Name }), "Add the missing service to the model, or remove its name here.")})
	}
}

func checkRun(rep *Reporter, d *serviceDecl) {
	var handed, datagrams []string
	for _, port := range d.Ports {
		if port.Handed {
			handed = append(handed, port.Name)
		}
		if port.Handed && port.Protocol == ProtocolUDP {
			datagrams = append(datagrams, port.Name)
		}
	}
	if d.Run != nil {
		d.Run.Launch.Sockets, d.Run.Launch.Own = strings.Join(handed, ":"), ownPorts(rep, d)
		d.Run.Launch.Datagrams = strings.Join(datagrams, ":")
	}
	switch {
	case d.badType:
	case types.Runs(d.Type) && d.Run == nil:
		rep.fail(d.Range, `Add run { command = ["bin/program"] }.`, "service %q is a %s and has no run block", d.Name, d.Type)
	case !types.Runs(d.Type) && d.Run != nil && !d.IsImageServer():
		rep.fail(d.Run.Range, `Remove the run block, because the service's type decides what runs. Or give the service type = "process".`, "service %q of type %q cannot have a run block", d.Name, d.Type)
	}
	checkBuild(rep, d)
}

// ownPorts returns the ports on which the program listens under numbers of its own, as state.Launch has them.
func ownPorts(rep *Reporter, d *serviceDecl) string {
	var own []string
	first := map[int]*Port{}
	for _, port := range d.Ports {
		switch other := first[port.To]; {
		case port.To == 0:
		case other != nil:
			rep.fail(port.Range, "Remove one of the two ports: each port of the program needs only one port block.", "ports %q and %q both lead to the program's port %d", other.Name, port.Name, port.To)
		default:
			first[port.To] = port
			own = append(own, fmt.Sprintf("%s=%d", port.Name, port.To))
		}
	}
	return strings.Join(own, " ")
}

// checkModule checks ports and health against the type: type process may have any, another type only those that its
// module uses.
func checkModule(rep *Reporter, d *serviceDecl) {
	m, known := types.Known(d.Type)
	if !known || d.badType || d.Type == types.Process {
		return
	}
	if d.Type == types.Dysnomia && d.Settings[types.DysnomiaModule.String()] == nil {
		rep.fail(d.Range, `Add settings = { module = "mongo-database" }, with the name of an executable on the nodes or in the package.`, "service %q does not name its Dysnomia module", d.Name)
	}
	if d.Type == types.SystemdUnit && len(d.Packages) == 0 {
		rep.fail(d.Range, fmt.Sprintf(`Add package = "./%s", with a file such as %s.service.`, d.Name, d.Name), "service %q has no package with systemd units", d.Name)
	}
	if d.Health != nil {
		rep.fail(d.Health.Range, "Remove the health block: the module for this type of service checks its health.", "service %q of type %q cannot have a health block", d.Name, d.Type)
	}
	for _, port := range d.Ports {
		if port.To != 0 && !d.IsImageServer() {
			rep.fail(port.Range, `Remove the attribute "to": the module for this type of service decides how it listens.`, `a port of a service of type %q cannot have the attribute "to"`, d.Type)
		}
		if port.Handed {
			rep.fail(port.Range, `Remove listen: the module for this type of service decides how it listens.`, `a service of type %q cannot have listen = "fds"`, d.Type)
		}
	}
	switch {
	case m.Ports == 0 && len(d.Ports) > 0:
		rep.fail(d.Ports[0].Range, "Remove the port block: a service of this type uses a server or files on its node, and does not listen itself.", "service %q of type %q cannot have a port", d.Name, d.Type)
	case m.Ports > 0 && len(d.Ports) < m.Ports:
		rep.fail(d.Range, `Add port "main" {}.`, "service %q of type %q has no port", d.Name, d.Type)
	case m.Ports > 0 && len(d.Ports) > m.Ports:
		rep.fail(d.Ports[m.Ports].Range, "Remove the extra port blocks.", "service %q of type %q can have one port only", d.Name, d.Type)
	}
}

// checkHealth finds the port to ask. A service with one port need not name it.
func checkHealth(rep *Reporter, d *serviceDecl) {
	h := d.Health
	if h == nil || d.Type != types.Process && !d.badType {
		return
	}
	ports := d.portNames()
	asks := h.HTTP != "" || h.TCP
	switch {
	case d.healthPort.text != "":
		if !slices.Contains(ports, h.Port) {
			rep.fail(d.healthPort.at, suggest.WayOut(h.Port, ports, fmt.Sprintf("Add port %q {} to the service.", h.Port)), "service %q has no port %q", d.Name, h.Port)
		}
	case asks && len(ports) == 0:
		rep.fail(h.Range, `Add port "http" {} to the service, or check its health with command = [...].`, "the health check of service %q needs a port, and the service has none", d.Name)
	case asks && len(ports) > 1:
		rep.fail(h.Range, fmt.Sprintf("Add port = %q to the health block. The service's ports are %s.", ports[0], suggest.Listing(ports)), "the health block of service %q does not say which port to check", d.Name)
	case asks:
		h.Port = ports[0]
	}
}

func (s *Service) portNames() []string {
	out := make([]string, len(s.Ports))
	for i, p := range s.Ports {
		out[i] = p.Name
	}
	return out
}

func checkState(rep *Reporter, d *serviceDecl) {
	if d.State == nil || !d.State.Managed || !d.All && d.Instances <= 1 {
		return
	}
	note := Noted(d.stateAt, "its state")
	if d.stateAt == d.Range {
		note = Noted(d.Range, "a service of type %s has managed state by default", d.Type)
	}
	rep.add(Diagnostic{Summary: fmt.Sprintf("service %q has managed state and more than one instance", d.Name), Subject: toRange(d.instancesAt),
		Detail: "Managed state can be on only one node at a time.", Hint: "Write instances = 1, or " + rep.inLanguage("backups: {managed: false}.", "state { managed = false }."),
		Related: []Range{note}})
}

func checkExclusive(rep *Reporter, d *serviceDecl) {
	if d.Exclusive != nil && *d.Exclusive && (d.All || d.Instances > 1) {
		rep.add(Diagnostic{Summary: fmt.Sprintf("service %q is exclusive and has more than one instance", d.Name), Subject: toRange(d.exclusiveAt),
			Detail: "At most one instance of an exclusive service runs anywhere.", Hint: "Write instances = 1, or leave exclusive out.",
			Related: []Range{Noted(d.instancesAt, "its instances")}})
	}
}

func (p *parser) checkPins() {
	dist := p.model.Distribution
	for _, name := range state.SortedKeys(dist.Pin) {
		d, ok := p.services[name]
		switch at := dist.PinRange[name]; {
		case p.rep.full():
			return
		case !ok:
			p.rep.fail(at, suggest.WayOut(name, p.serviceNames(), "Remove the pin: the model has no services."), "pin names the service %q, which does not exist", name)
		case d.Instances > len(dist.Pin[name]) && len(dist.Pin[name]) > 0:
			p.rep.add(Diagnostic{Summary: fmt.Sprintf("service %q has %d instances and is pinned to %d nodes", name, d.Instances, len(dist.Pin[name])),
				Detail: "A node runs at most one instance of a service.", Hint: "Pin the service to more nodes, or lower instances.", Subject: toRange(at),
				Related: []Range{Noted(d.instancesAt, "its instances")}})
		}
	}
}

// checkExprs checks the references in a service's expressions, and evaluates them with values of known type only. So a
// mistake shows before anything happens, not after placement.
func (p *parser) checkExprs(d *serviceDecl) {
	if len(d.exprs) == 0 || p.rep.full() {
		return
	}
	n, ctx := namesFor(p.services, d), newContext(nil)
	n.model = p.model
	if slices.ContainsFunc(d.exprs, func(e boundExpr) bool { return !syntax.IsLiteral(e.expr) }) {
		ctx = n.unknownContext(0)
	}
	for _, e := range d.exprs {
		before := p.rep.count()
		if n.seen = ""; e.name == "command" && !d.isContainer || e.name == "dir" {
			n.seen = e.name
		}
		n.check(e.expr, p.rep)
		if p.rep.count() > before || !p.rep.within(limits.Expression(e.expr)) {
			continue
		}
		dryRun(p.rep, e, ctx)
		dryLoops(p.rep, e, n)
	}
}

// checkLocalUses refuses a local output of a service in connects_to. It needs depends_on, so that the service starts first and stops last.
func (p *parser) checkLocalUses(d *serviceDecl) {
	target := func(alias string) *Service {
		if t := p.services[d.ConnectsTo[alias]]; t != nil {
			return t.Service
		}
		return nil
	}
	for _, e := range d.exprs {
		for _, t := range syntax.Variables(e.expr) {
			if alias, output, at, ok := LocalOutput(t, target); ok {
				p.rep.fail(at, fmt.Sprintf("Move %s from connects_to to depends_on.", alias), "dep.%s.%s needs depends_on: this value is valid only on the node of service %q", alias, output, d.ConnectsTo[alias])
			}
		}
	}
}

// dryLoops evaluates once more with one instance of each dependency, because HCL does not enter a loop over an unknown
// list. It reports only missing attributes: other errors may depend on the number of instances.
func dryLoops(rep *Reporter, e boundExpr, n names) {
	loops := false
	_ = hclsyntax.VisitAll(e.expr, func(x hclsyntax.Node) hcl.Diagnostics {
		_, isLoop := x.(*hclsyntax.ForExpr)
		loops = loops || isLoop
		return nil
	})
	if !loops {
		return
	}
	rep.chargeEvalSteps(e.expr.Range(), spreadSteps*(len(n.deps)+len(n.ports)))
	_, diags := rep.evaluate(e.expr, n.unknownContext(1))
	for _, d := range diags {
		if found := missingAttribute.FindStringSubmatch(d.Detail); found != nil {
			known := slices.Concat([]string{"host", "node", "service", "port", "address", "all"}, n.ports)
			for _, alias := range state.SortedKeys(n.deps) {
				known = append(append(known, n.deps[alias].ports...), n.deps[alias].outputs...)
			}
			slices.Sort(known)
			rep.fail(*d.Subject, suggest.WayOut(found[1], slices.Compact(known), ""), "there is no attribute %q", found[1])
		}
	}
}

// missingAttribute matches HCL's message about an attribute that an object does not have.
var missingAttribute = regexp.MustCompile(`does not have an attribute named "([^"]*)"`)

func dryRun(rep *Reporter, e boundExpr, ctx *hcl.EvalContext) {
	before := rep.count()
	switch e.kind {
	case wantString:
		if v, ok := ValueOf(e.expr, ctx, rep); ok {
			item{value: v, at: e.expr.Range()}.text(rep)
		}
	case wantMap:
		for _, it := range mapItems(e.expr, ctx, mapOfStrings, rep) {
			if !it.value.IsNull() {
				it.text(rep)
			}
		}
	case wantStrings:
		items := listItems(e.expr, ctx, listOfStrings, rep)
		for i, it := range items {
			if s, ok := it.text(rep); ok && i == 0 && s == "" && it.value.IsKnown() && it.value.Type() == cty.String {
				rep.fail(it.at, `Write the program first: command = ["bin/web", "--verbose"].`, "the program's name is empty")
			}
		}
		if list, ok := e.expr.(*hclsyntax.TupleConsExpr); ok && len(list.Exprs) == 0 && rep.count() == before {
			emptyCommand(rep, &attribute{expr: e.expr})
		}
	}
}

// namesFor returns the names that the expressions of a service may refer to.
func namesFor(services map[string]*serviceDecl, d *serviceDecl) names {
	n := names{service: d.Name, index: d.PerNode != 0, state: types.Runs(d.Type), files: d.Run != nil && d.Run.Files != nil, credentials: d.Run != nil && len(d.Run.Secrets) > 0, ports: d.portNames(), ids: d.IDs, deps: map[string]depNames{}, others: map[string]bool{}}
	for _, l := range d.links {
		target, ok := services[l.target.text]
		switch {
		case l.relation == "activates_after":
			n.others[l.target.text] = ok
		case !ok:
			n.deps[l.alias.text] = depNames{service: l.target.text, open: true, unknown: true}
		default:
			m, known := types.Known(target.Type)
			n.deps[l.alias.text] = depNames{service: l.target.text, ports: target.portNames(), ids: target.IDs, outputs: m.OutputNames(), open: target.badType || !known}
		}
	}
	for _, e := range d.exprs { // only what is asked for: the model may have thousands
		for _, t := range syntax.Variables(e.expr) {
			if path := stepsOf(t); len(path) > 1 && path[0].name == "dep" && services[path[1].name] != nil {
				n.others[path[1].name] = true
			}
		}
	}
	return n
}

// unknownContext returns a context in which every name has an unknown value, of the right type if that is known.
// Dependencies have that number of instances; 0 means that the number is unknown, too.
func (n names) unknownContext(instances int) *hcl.EvalContext {
	deps := map[string]cty.Value{}
	for alias, d := range n.deps {
		if d.open {
			deps[alias] = cty.DynamicVal
			continue
		}
		one := unknownInstance(d.ports, d.ids)
		for _, o := range d.outputs {
			one[o] = cty.UnknownVal(cty.String)
		}
		all := cty.UnknownVal(cty.List(cty.ObjectVal(one).Type()))
		if instances > 0 {
			all = cty.ListVal(slices.Repeat([]cty.Value{cty.ObjectVal(one)}, instances))
		}
		one["all"] = all
		deps[alias] = cty.ObjectVal(one)
	}
	self := unknownInstance(n.ports, n.ids)
	if n.state {
		self[types.ProcessState] = cty.UnknownVal(cty.String)
	}
	if n.files {
		self["files"] = cty.UnknownVal(cty.String)
	}
	if n.index {
		self[selfIndexAttribute] = cty.UnknownVal(cty.Number)
	}
	if n.credentials {
		self["credentials"] = cty.UnknownVal(cty.String)
	}
	return newContext(map[string]cty.Value{"self": cty.ObjectVal(self), "dep": cty.ObjectVal(deps), "node": cty.DynamicVal, "secret": cty.DynamicVal, "package": cty.DynamicVal})
}

func unknownInstance(ports, resources []string) map[string]cty.Value {
	numbers, addresses := map[string]cty.Value{}, map[string]cty.Value{}
	for _, name := range ports {
		numbers[name], addresses[name] = cty.UnknownVal(cty.Number), cty.UnknownVal(cty.String)
	}
	text := cty.UnknownVal(cty.String)
	id := map[string]cty.Value{}
	for _, name := range resources {
		id[name] = cty.UnknownVal(cty.Number)
	}
	return map[string]cty.Value{"id": cty.ObjectVal(id), "host": text, "node": text, "service": text, "port": cty.ObjectVal(numbers), "address": cty.ObjectVal(addresses)}
}

// checkCycles finds services that wait for each other. For each such group it reports one shortest cycle.
func checkCycles(services map[string]*serviceDecl, rep *Reporter) {
	awaited := func(name string) (targets []string) {
		for _, e := range orderEdges(services, name) {
			targets = append(targets, e.target.text)
		}
		return targets
	}
	for _, names := range cycles.Find(state.SortedKeys(services), awaited) {
		if rep.full() {
			return
		}
		cycle := make([]edge, len(names))
		for i, name := range names {
			cycle[i] = orderEdges(services, name)[slices.Index(awaited(name), names[(i+1)%len(names)])]
		}
		tellCycle(rep, cycle)
	}
}

// edge is a link from a service that must start later.
type edge struct {
	from string
	link
}

// orderEdges returns the links of a service that decide an order, by name of their target, each target once.
func orderEdges(services map[string]*serviceDecl, name string) []edge {
	var out []edge
	for _, l := range services[name].links {
		if _, ok := services[l.target.text]; ok && l.orders() {
			out = append(out, edge{name, l})
		}
	}
	slices.SortStableFunc(out, func(a, b edge) int { return strings.Compare(a.target.text, b.target.text) })
	return slices.CompactFunc(out, func(a, b edge) bool { return a.target.text == b.target.text })
}

func tellCycle(rep *Reporter, cycle []edge) {
	d := Diagnostic{Subject: toRange(cycle[0].target.at), Hint: "Remove one of these dependencies. A service that needs only another service's address can use connects_to instead."}
	if len(cycle) == 1 {
		d.Summary = fmt.Sprintf("service %q waits for itself, because it depends on itself", cycle[0].from)
		rep.add(d)
		return
	}
	const most = 20
	path := []string{cycle[0].from}
	for i, e := range cycle {
		if i < most {
			path = append(path, e.target.text)
			d.Related = append(d.Related, Noted(e.target.at, "%q %s %q", e.from, relationVerb(e.relation), e.target.text))
		}
	}
	if len(cycle) > most {
		path = append(path, fmt.Sprintf("... (%d more)", len(cycle)-most-1), path[0])
	}
	d.Summary = "services wait for each other: " + strings.Join(path, " -> ")
	rep.add(d)
}

func relationVerb(relation string) string {
	if relation == "activates_after" {
		return "activates after"
	}
	return "depends on"
}
