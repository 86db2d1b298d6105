package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// serviceDecl is a service with the positions that validation needs.
type serviceDecl struct {
	*Service
	links       []link
	before      []located // services that wait for this job
	exprs       []boundExpr
	badType     bool // its type is missing or wrong; already reported
	isContainer bool
	instancesAt hcl.Range // of the attribute; of the header where there is none
	perNodeAt   hcl.Range
	exclusiveAt hcl.Range
	stateAt     hcl.Range
	takeOverAt  hcl.Range
	hasState    bool // of an image with replicas: it has a state block
	hasCopies   bool // its state block says how many
	hasOffsite  bool // its state block says whether backups have its data
	healthPort  located
	apart       []located // services that it names in anti_affinity
	container   located   // the service that it names as the provider of its container
	provided    []provided
	binds       []volumeOrMountDecl
	uses        []step // packages that its attribute uses names
	ids         []located
	aliases     []located
	networks    []located
	networkOf   located // the owner of its network
	builtWith   []step  // packages that its build names

	restartAt      hcl.Range
	healthDisabled bool
	mirror         mirrorDecl
}

// link is a relation to another service, as written.
type link struct {
	relation string // "depends_on", "connects_to" or "activates_after"
	alias    located
	target   located
}

// orders reports whether the relation decides what starts first.
func (l link) orders() bool { return l.relation != "connects_to" }

// boundExpr is an expression that is evaluated after placement.
type boundExpr struct {
	name string
	kind exprKind
	expr hclsyntax.Expression
}

// exprKind says which type of value an expression must have.
type exprKind int

const (
	wantString exprKind = iota
	wantStrings
	wantMap
)

func (p *parser) service(b block) {
	checkName(p.rep, "service", b.name)
	d := &serviceDecl{Service: &Service{Name: b.name.text, Instances: 1, Range: b.at}, instancesAt: b.at}
	c := p.read.content(b.body, shape("service", fmt.Sprintf("service %q", d.Name)))
	p.serviceType(d, c)
	d.Description, d.Group = p.read.readDescription(c.has("description")), p.read.readServiceGroup(c.has("group"))
	p.readPreviewSettings(d, c)
	p.servicePackage(d, c)
	p.read.readIsolation(d, c.has("isolation"))
	p.requires(d, c.has("requires"))
	for _, s := range p.read.stringsOf(c.has("uses"), nil) {
		d.uses = append(d.uses, step{name: s.text, at: s.at})
	}
	d.ids = p.read.stringsOf(c.has("ids"), nil)
	d.aliases, d.networks = p.readNetworkNames(c.has("aliases")), p.readNetworkNames(c.has("networks"))
	p.readExternalAccess(d, c)
	p.links(d, c)
	d.StartIfUnready = p.readSomeDependencies(d, c, "start_if_unready")
	d.RestartWith = p.readSomeDependencies(d, c, "restart_with")
	for _, s := range p.read.stringsOf(c.has("before"), nil) {
		d.before, d.Before = append(d.before, s), append(d.Before, s.text)
	}
	p.instances(d, c.has("instances"))
	p.readInstancesPerNode(d, c.has("per_node"))
	if name, ok := p.read.stringOf(c.has("container"), "postgres"); ok {
		d.container = located{name, c.has("container").expr.Range()}
	}
	if a := c.has("exclusive"); a != nil {
		d.Exclusive, d.exclusiveAt = new(p.read.boolOf(a, false)), a.nameAt
	}
	p.serviceBlocks(d, c)
	p.asImage(d)
	p.read.readDatabaseEngine(d, c.has("database"))
	p.read.scheduled(d, c)
	p.read.finishHealthAndRestartPolicy(d)
	p.settings(d, c.has("settings"))
	defaultState(d)
	p.readHostPath(d, c.has("host_path"))
	p.readPostgreSQLServer(d, c)
	if p.first(b, fmt.Sprintf("service %q", d.Name)) {
		p.services[d.Name] = d
		p.model.Services = append(p.model.Services, d.Service)
	}
}

const imageHint = `Write type = "image", and image = "registry.example.org/web:1.4" or image = "./web.tar".`

func (p *parser) serviceType(d *serviceDecl, c content) {
	a := c.has("type")
	if a == nil {
		d.badType = true
		p.rep.fail(d.Range, `Add type = "process".`, "service %q has no type", d.Name)
		return
	}
	var ok bool
	if d.Type, ok = p.read.stringOf(a, "process"); !ok {
		d.badType = true
		return
	}
	switch d.Type { // aliases of types
	case "image":
		if d.Type = types.Process; c.has("image") == nil {
			d.badType = true
			p.rep.fail(a.expr.Range(), imageHint, "service %q names no image", d.Name)
		}
	case types.Wrapper:
		d.Type = types.Dysnomia
		d.Settings = map[string]hcl.Expression{types.DysnomiaModule.String(): a.expr}
	}
	if !slices.Contains(p.known.Modules, d.Type) {
		d.badType = true
		hint := suggest.WayOut(d.Type, p.known.Modules, "There are no modules at all.")
		if d.Type == "container" || d.Type == "docker" {
			hint = imageHint
		}
		p.rep.fail(a.expr.Range(), hint, "there is no module %q for the type of service %q", d.Type, d.Name)
	}
}

// requires reads which programs the nodes of a service must have.
func (p *parser) requires(d *serviceDecl, a *attribute) {
	for _, x := range p.read.stringsOf(a, nil) {
		r, err := types.ParseRequirement(x.text)
		if err != nil {
			p.rep.fail(x.at, `Write a requirement such as "nginx" or "python3 >= 3.11".`, "%v", err)
			continue
		}
		d.Requires = append(d.Requires, r)
	}
}

// links reads the three relations. Each may be a map of aliases or a list of names, which are their own aliases. The
// third needs no aliases.
func (p *parser) links(d *serviceDecl, c content) {
	aliases := map[string]link{}
	for _, relation := range []string{"depends_on", "connects_to", "activates_after"} {
		a := c.has(relation)
		if a == nil {
			continue
		}
		for _, l := range p.linksOf(a) {
			key := l.alias.text
			if relation == "activates_after" {
				key = "\x00" + l.target.text // the prefix avoids a collision with an alias
			}
			if before, twice := aliases[key]; twice {
				p.rep.add(Diagnostic{Summary: fmt.Sprintf("service %q names %q twice", d.Name, l.alias.text), Subject: toRange(l.alias.at),
					Hint:    "Remove one of the two entries, or give them different aliases: { ALIAS = SERVICE }.",
					Related: []Range{Noted(before.alias.at, "the first, in %s", before.relation)}})
				continue
			}
			aliases[key] = l
			d.links = append(d.links, l)
		}
	}
	d.setLinks()
}

func (p *parser) linksOf(a *attribute) []link {
	ctx, ok := p.read.constant(a.expr, nil)
	if !ok {
		return nil
	}
	var items []item
	if v, diags := p.rep.evaluate(a.expr, ctx); !diags.HasErrors() && kind.IsList(v) {
		for _, it := range listItems(a.expr, ctx, listOfStrings, p.rep) {
			it.key, it.keyAt = "", it.at
			items = append(items, it)
		}
	} else {
		items = mapItems(a.expr, ctx, need{"a list of services or a map from aliases to services",
			fmt.Sprintf(`Write %s = ["SERVICE"] or %s = { ALIAS = "SERVICE" }.`, a.name, a.name)}, p.rep)
	}
	var out []link
	for _, it := range items {
		target, ok := it.text(p.rep)
		if !ok {
			continue
		}
		l := link{relation: a.name, alias: located{it.key, it.keyAt}, target: located{target, it.at}}
		if it.key == "" && it.keyAt == it.at {
			l.alias.text = target
		}
		if checkAlias(p.rep, l) {
			out = append(out, l)
		}
	}
	return out
}

func checkAlias(rep *Reporter, l link) bool {
	if state.ValidName(l.alias.text) || hclsyntax.ValidIdentifier(l.alias.text) && len(l.alias.text) <= state.MaxNameLength || l.alias.text == l.target.text {
		return true // in the last case it is reported as an unknown service
	}
	rep.fail(l.alias.at, "An alias is 1 to 63 letters, digits, hyphens and underscores.", "%q cannot be an alias", l.alias.text)
	return false
}

func (d *serviceDecl) setLinks() {
	for _, l := range d.links {
		switch l.relation {
		case "depends_on":
			d.DependsOn = setLink(d.DependsOn, l)
		case "connects_to":
			d.ConnectsTo = setLink(d.ConnectsTo, l)
		default:
			d.ActivatesAfter = append(d.ActivatesAfter, l.target.text)
		}
	}
	slices.Sort(d.ActivatesAfter)
}

func setLink(m map[string]string, l link) map[string]string {
	if m == nil {
		m = map[string]string{}
	}
	m[l.alias.text] = l.target.text
	return m
}

// maxInstances bounds the work of Compose.
const maxInstances = 10_000

func (p *parser) instances(d *serviceDecl, a *attribute) {
	v, ok := p.read.value(a)
	if !ok {
		return
	}
	d.instancesAt, d.HasInstances = a.expr.Range(), true
	switch {
	case !v.IsNull() && v.Type() == cty.Number:
		if n, ok := p.read.inRange(v, a, 1, maxInstances); ok {
			d.Instances = n
		}
	case !v.IsNull() && v.Type() == cty.String && v.AsString() == "all":
		d.All, d.Instances = true, 0
	default:
		p.rep.fail(a.expr.Range(), `Write instances = 3, without quotes, or instances = "all".`, `instances must be a number or "all"`)
	}
}

func (p *parser) serviceBlocks(d *serviceDecl, c content) {
	seen := map[string]hcl.Range{}
	for _, b := range c.blocks {
		what := b.kind
		if b.kind == "port" || b.kind == "volume" || b.kind == "mount" {
			what = fmt.Sprintf("%s %q", b.kind, b.name.text)
		}
		many := b.kind == "constraint" || b.kind == "anti_affinity"
		if !many && !firstOf(p.rep, seen, b, what) {
			continue
		}
		switch b.kind {
		case "constraint":
			p.serviceConstraint(d, b)
		case "resources":
			p.resources(d, b)
		case "anti_affinity":
			p.antiAffinity(d, b)
		case "build":
			p.build(d, b)
		case "port":
			p.port(d, b)
		case "run":
			p.run(d, b, slices.ContainsFunc(c.blocks, func(o block) bool { return o.kind == "build" }))
		case "health":
			p.health(d, b)
		case "update":
			p.update(d, b)
		case "provides_container":
			p.provides(d, b)
		case "state":
			p.state(d, b)
		case "volume":
			p.readVolumeBlock(d, b)
		case "mount":
			p.readMountBlock(d, b)
		case "on_demand":
			p.onDemand(d, b)
		}
	}
	slices.SortFunc(d.Ports, func(x, y *Port) int { return strings.Compare(x.Name, y.Name) })
}

func (p *parser) build(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("build", "build"))
	d.Build = &Build{Range: b.at, Env: p.read.mapOf(c.has("env"), d.buildNames(c.has("env"), nil)), Timeout: p.read.durationOf(c.has("timeout"), time.Second, 24*time.Hour, 10*time.Minute),
		Network: p.read.boolOf(c.has("network"), false)}
	p.read.checkEnv(c.has("env"))
	if c.has("command") == nil {
		p.rep.fail(b.at, `Add command = ["make", "install", "DESTDIR=${out}"].`, "the build block has no command")
	}
	before := p.rep.count()
	known := map[string]cty.Value{"out": cty.StringVal("${out}"), "src": cty.StringVal("${src}")}
	for _, s := range p.read.stringsOf(c.has("command"), d.buildNames(c.has("command"), known)) {
		d.Build.Command = append(d.Build.Command, s.text)
	}
	if c.has("command") != nil && len(d.Build.Command) == 0 && p.rep.count() == before {
		emptyCommand(p.rep, c.has("command"))
	}
}

func emptyCommand(rep *Reporter, a *attribute) {
	rep.fail(a.expr.Range(), `Write the program and its arguments: command = ["bin/web", "--verbose"].`, "command is empty")
}

func (p *parser) port(d *serviceDecl, b block) {
	checkName(p.rep, "port", b.name)
	port := &Port{Name: b.name.text, Assign: state.PortPrivate, Range: b.at}
	d.Ports = append(d.Ports, port)
	c := p.read.content(b.body, shape("port", fmt.Sprintf("port %q", port.Name)))
	p.assign(port, c.has("assign"))
	p.accept(port, c)
	if a := c.has("to"); a != nil {
		port.To = p.read.intOf(a, 1, 65535, 0)
		for _, other := range []string{"listen", "accept"} {
			if o := c.has(other); o != nil {
				p.rep.fail(o.nameAt, "Remove one of the two attributes.", "port %q cannot have both of the attributes \"to\" and %s", port.Name, other)
			}
		}
	}
	a := c.has("listen")
	switch listen, ok := p.read.stringOf(a, "service"); {
	case !ok:
	case listen == "service":
		port.Bound = a != nil
	case listen == "fds":
		port.Handed = true
	case listen == "agent":
		p.rep.fail(a.expr.Range(), `Remove listen = "agent", which this version does not support. The service then listens on the port itself.`, `listen = "agent" is not available yet`)
	default:
		p.rep.fail(a.expr.Range(), suggest.WayOut(listen, []string{"service", "fds"}, ""), "listen cannot be %q", listen)
	}
	p.read.protocol(port, c.has("protocol"))
	p.read.metrics(port, c.has("metrics"))
	p.readPortExposure(d, port, c)
	p.readPortPublication(d, port, c.has("publish"))
}

const maxMetricsPath = 1024

// metrics reads the path at which Prometheus scrapes a port. It may have a query.
func (r *reader) metrics(port *Port, a *attribute) {
	path, ok := r.stringOf(a, "/metrics")
	unfit := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune("#%;", c) }
	switch {
	case !ok:
	case !strings.HasPrefix(path, "/") || len(path) > maxMetricsPath || strings.ContainsFunc(path, unfit):
		r.rep.fail(a.expr.Range(), `Write only the path, without spaces and escapes: metrics = "/metrics".`, "metrics of port %q must be a path, not %.80q", port.Name, path)
	case port.Protocol == ProtocolUDP || port.Protocol == ProtocolUnix:
		r.rep.fail(a.nameAt, "Move metrics to a TCP port.", "Prometheus cannot scrape port %q, whose protocol is %q", port.Name, port.Protocol)
	default:
		port.Metrics = path
	}
}

// protocol reads which kind of socket a port is.
func (r *reader) protocol(port *Port, a *attribute) {
	switch port.Protocol = r.oneOf(a, []string{"tcp", ProtocolUDP, ProtocolUnix}, "", "protocol cannot be %q"); {
	case port.Protocol == ProtocolUDP && port.Accept != "" && port.Accept != state.AcceptWait:
		r.rep.fail(a.nameAt, `Write accept = "wait".`, "a UDP port has no connections to accept")
	case port.Protocol == ProtocolUnix && !port.Handed:
		r.rep.fail(a.nameAt, `Add listen = "fds" or accept = "nowait". A program that creates its own socket needs no port block.`, "a Unix socket in a port block must be passed to the program by the node")
	case port.Protocol == ProtocolUnix && port.Assign != state.PortPrivate:
		r.rep.fail(a.nameAt, "Remove assign.", "a Unix socket has no number, and can be reached only on its own node")
	}
}

// update reads how instances of the service are replaced.
func (p *parser) update(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("update", "update"))
	if d.Type == types.Job {
		p.rep.fail(b.at, "Remove the update block: a job only runs until it exits.", "a job cannot have an update block")
	} else if d.Type != types.Process && !d.badType {
		p.rep.fail(b.at, "Remove the update block: a service of this type always stops before its next version starts.", "a service of type %q cannot have an update block", d.Type)
	}
	if a := c.has("order"); a != nil {
		d.Update.Order = p.read.oneOf(a, []string{StartFirst, StopFirst}, "", "order cannot be %q")
	}
	d.Update.AtOnce = p.read.intOf(c.has("at_once"), 1, maxInstances, 1)
	optional := func(name string) *time.Duration {
		if a := c.has(name); a != nil {
			return new(p.read.durationOf(a, 0, time.Hour, 0))
		}
		return nil
	}
	d.Update.Steady, d.Update.Drain = optional("steady"), optional("drain")
	d.Update.NoCompare = !p.read.boolOf(c.has("compare"), true)
	for _, s := range p.read.stringsOf(c.has("lock"), nil) {
		d.Update.Lock = append(d.Update.Lock, s.text)
	}
	for _, s := range p.read.stringsOf(c.has("unlock"), nil) {
		d.Update.Unlock = append(d.Update.Unlock, s.text)
	}
	d.Update.LockFor = p.read.durationOf(c.has("lock_deadline"), time.Second, 24*time.Hour, 0)
}

// asImage completes a service that runs from an image.
func (p *parser) asImage(d *serviceDecl) {
	switch {
	case !d.HasImage():
		return
	case d.Replicates():
		p.rep.fail(d.Packages[0].Range, `Write type = "image", database = "postgresql" and replicas.`, "a service of type %q cannot run from an image", d.Type)
		return
	case !types.Runs(d.Type) && !d.badType:
		p.rep.fail(d.Packages[0].Range, `Give the service type = "process" or "job", or give it a package instead of an image.`, "a service of type %q cannot run from an image", d.Type)
		return
	case d.Run == nil:
		d.Run = &Run{Range: d.Range, Grace: types.Grace, StartWait: startDeadline(d.Type)}
	}
	d.Run.Launch.Image = true
	p.read.applyContainerIsolation(d)
}

// startDeadline returns how long a start may take unless the model says so.
func startDeadline(typ string) time.Duration {
	if typ == types.Job {
		return types.JobDeadline
	}
	return types.StartDeadline
}

func (p *parser) assign(port *Port, a *attribute) {
	v, ok := p.read.value(a)
	if !ok {
		return
	}
	switch {
	case !v.IsNull() && v.Type() == cty.Number:
		if n, ok := p.read.inRange(v, a, 1, 65535); ok {
			port.Assign, port.Number = state.PortFixed, n
		}
	case !v.IsNull() && v.Type() == cty.String && (v.AsString() == "private" || v.AsString() == "shared"):
		port.Assign = state.PortAssign(v.AsString())
	default:
		hint := `Write "private", "shared", or a number from 1 to 65535 without quotes.`
		if !v.IsNull() && v.Type() == cty.String {
			if s := suggest.Name(v.AsString(), []string{"private", "shared"}); s != "" {
				hint = fmt.Sprintf("Did you mean %q?", s)
			}
		}
		p.rep.fail(a.expr.Range(), hint, `assign must be "private", "shared" or a number`)
	}
}

func (p *parser) run(d *serviceDecl, b block, built bool) {
	c := p.read.content(b.body, shape("run", "run"))
	d.Run = &Run{Range: b.at,
		Grace:     p.read.durationOf(c.has("grace"), 100*time.Millisecond, time.Hour, types.Grace),
		StartWait: p.read.durationOf(c.has("start_deadline"), 100*time.Millisecond, 24*time.Hour, startDeadline(d.Type)),
	}
	if c.has("command") == nil && !d.HasImage() {
		p.rep.fail(b.at, `Add command = ["bin/program", "--port", self.port.http].`, "the run block of service %q has no command", d.Name)
	}
	d.Run.Command = p.later(d, p.readEntrypoint(d, c.has("entrypoint"), c.has("command")), wantStrings)
	d.Run.Env = p.later(d, c.has("env"), wantMap)
	p.read.checkEnv(c.has("env"))
	d.Run.Files = p.later(d, p.templates.files(d, c, built), wantMap)
	p.read.checkFiles(c.has("files"))
	p.secrets(d, c.has("secrets"))
	d.Run.SecretVersions = p.readSecretVersions(c.has("secret_versions"))
	d.Run.Dir = p.later(d, c.has("dir"), wantString)
	if user, ok := p.read.stringOf(d.attributeUnlessContainer(c.has("user")), "nobody"); ok {
		d.Run.User = user
		if user == "" || len(user) > 256 || strings.ContainsAny(user, ":/ \t\n") {
			p.rep.fail(c.has("user").expr.Range(), "Give the name of an account on the nodes, or leave user out.", "%q cannot be a user", user)
		}
	}
	if mask, ok := p.read.stringOf(c.has("umask"), "0027"); ok {
		if n, err := strconv.ParseUint(mask, 8, 16); err != nil || n > 0o777 {
			p.rep.fail(c.has("umask").expr.Range(), `Write octal digits in quotes, from "0000" to "0777".`, "%q cannot be a umask", mask)
		}
		d.Run.Launch.Umask = mask
	}
	p.read.rights(d, c)
	p.read.readContainerSettings(d, c)
	p.readHostPathSettings(d, c)
	p.readCreatePathsAttribute(d, c)
	p.readContainerAccess(d, c)
	p.read.readRestartAndNotifyAccess(d, c)
	d.Run.Launch.Logging = p.read.readLogging(c)
	d.Run.Launch.Tasks = p.read.intOf(c.has("tasks"), 1, 1<<22, 0)
	d.Run.Launch.Tmp = p.read.oneOf(c.has("tmp"), []string{state.TmpPrivate, state.TmpShared}, "", "tmp cannot be %q")
	if name, ok := p.read.stringOf(c.has("stop_signal"), "SIGQUIT"); ok {
		if !slices.Contains(stopSignals, name) {
			p.rep.fail(c.has("stop_signal").expr.Range(), suggest.WayOut(name, stopSignals, ""), "%q cannot be a stop_signal", name)
		}
		d.Run.Launch.StopSignal = name
	}
}

// rights reads the capabilities and mounts that a program asks for.
func (r *reader) rights(d *serviceDecl, c content) {
	var capabilities, mounts []string
	for _, x := range r.stringsOf(d.attributeUnlessContainer(c.has("capabilities")), nil) {
		name, ok := rights.Capability(x.text)
		if !ok {
			r.rep.fail(x.at, suggest.WayOut(name, rights.Capabilities, ""), "there is no capability %q", x.text)
		}
		capabilities = append(capabilities, name)
	}
	for _, x := range r.stringsOf(c.has("mounts"), nil) {
		if _, ok := rights.ParseMount(x.text); !ok {
			r.rep.fail(x.at, `Write the path on the node and the path in the image: "/srv/media:/media", or "/srv/media:/media:ro".`, "%q is not a mount", x.text)
		} else if !d.HasImage() {
			r.rep.fail(x.at, "Remove mounts: a program without an image already sees the files of its node.", "service %q has mounts, but no image to mount them into", d.Name)
		}
		mounts = append(mounts, x.text)
	}
	slices.Sort(capabilities)
	d.Run.Launch.Capabilities, d.Run.Launch.Mounts = strings.Join(slices.Compact(capabilities), " "), strings.Join(mounts, "\n")
}

// stopSignals are those that ask a program to end. SIGKILL is not among them; grace = "100ms" has the same effect.
var stopSignals = []string{"SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH"}

// later keeps an expression until after placement. Its references are checked when all services are known.
func (p *parser) later(d *serviceDecl, a *attribute, kind exprKind) hcl.Expression {
	if a == nil {
		return nil
	}
	d.exprs = append(d.exprs, boundExpr{a.name, kind, a.expr})
	return a.expr
}

// checkEnv checks the names of environment variables.
func (r *reader) checkEnv(a *attribute) {
	for _, name := range r.constantKeys(a) {
		if name.text == "" || strings.ContainsAny(name.text, "=\x00") {
			r.rep.fail(name.at, "Use letters, digits and underscores.", "%q cannot be the name of an environment variable", name.text)
		}
	}
}

// checkFiles checks the names of files.
func (r *reader) checkFiles(a *attribute) {
	for _, name := range r.constantKeys(a) {
		if !ValidFile(name.text) {
			r.rep.fail(name.at, `Write a path relative to self.files, such as "conf/web.conf".`, "%q cannot be the name of a file", name.text)
		}
	}
}

// constantKeys returns the keys of a map that are known before placement.
func (r *reader) constantKeys(a *attribute) (keys []located) {
	if a == nil {
		return nil
	}
	object, ok := a.expr.(*hclsyntax.ObjectConsExpr)
	if !ok {
		return nil
	}
	for _, it := range object.Items {
		if len(it.KeyExpr.Variables()) > 0 || !r.rep.within(limits.Expression(it.KeyExpr)) {
			continue
		}
		v, diags := r.rep.evaluate(it.KeyExpr, newContext(nil))
		if diags.HasErrors() || v.IsNull() || v.Type() != cty.String || !v.IsKnown() {
			continue // reported when the map is evaluated
		}
		keys = append(keys, located{v.AsString(), it.KeyExpr.Range()})
	}
	return keys
}

func (p *parser) health(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("health", "health"))
	h := &Health{Range: b.at, TCP: p.read.boolOf(c.has("tcp"), false),
		Interval: p.read.durationOf(c.has("interval"), 100*time.Millisecond, time.Hour, types.HealthInterval),
		Timeout:  p.read.durationOf(c.has("timeout"), 10*time.Millisecond, 10*time.Minute, types.HealthTimeout),

		RestartAfter: p.read.restartAfter(c.has("restart_after")),
	}
	d.Health = h
	if http, ok := p.read.stringOf(c.has("http"), "/healthz"); ok {
		if h.HTTP = http; !strings.HasPrefix(http, "/") || strings.ContainsAny(http, " \r\n\t") {
			p.rep.fail(c.has("http").expr.Range(), `Write only the path: http = "/healthz". Choose the port with the attribute port.`, "http of a health block must be a path, not %q", http)
		}
	}
	h.Request = p.read.readHealthRequest(c)
	h.Command = p.later(d, c.has("command"), wantStrings)
	if p.read.readHealthPolicy(d, c) {
		p.read.healthWays(c, h)
	}
	if port, ok := p.read.stringOf(c.has("port"), "http"); ok {
		h.Port, d.healthPort = port, located{port, c.has("port").expr.Range()}
	}
}

// restartAfter reads for how long a health check must fail for a restart. The default is 0, so that it is in no instance's key.
func (r *reader) restartAfter(a *attribute) time.Duration {
	if v, ok := r.value(a); ok && !v.IsNull() && v.Type() == cty.Number && v.AsBigFloat().Sign() == 0 {
		return -1
	}
	switch d := r.orNever(a, 0, 24*time.Hour, types.RestartAfter); d {
	case 0:
		return -1
	case types.RestartAfter:
		return 0
	default:
		return d
	}
}

func (r *reader) healthWays(c content, h *Health) {
	var ways []*attribute
	for _, name := range []string{"http", "tcp", "command"} {
		if a := c.has(name); a != nil && (name != "tcp" || h.TCP) {
			ways = append(ways, a)
		}
	}
	switch {
	case len(ways) == 0 && c.has("tcp") == nil:
		r.rep.fail(h.Range, `Add one of http = "/healthz", tcp = true and command = [...].`, "the health block names no check")
	case len(ways) == 0:
		r.rep.fail(c.has("tcp").nameAt, "Write tcp = true, or remove the health block: by default, a service is healthy when its ports accept connections.", "the health block names no check")
	case len(ways) > 1:
		r.rep.add(Diagnostic{Summary: fmt.Sprintf("the health block has both %s and %s", ways[0].name, ways[1].name), Hint: "Keep only one of the two checks.",
			Subject: toRange(ways[1].nameAt), Related: []Range{Noted(ways[0].nameAt, "the other")}})
	}
}

func (p *parser) state(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("state", "state"))
	d.State = &state.StatePolicy{Managed: p.read.boolOf(c.has("managed"), true),
		Copies: p.read.intOf(c.has("copies"), 1, 100, 1),
		Every:  p.read.durationOf(c.has("every"), time.Second, 366*24*time.Hour, 0),
		Keep:   p.read.intOf(c.has("keep"), 1, state.MaxSnapshots, state.DefaultKeep),
		Daily:  p.read.intOf(c.has("keep_daily"), 0, state.MaxSnapshots, 0), Weekly: p.read.intOf(c.has("keep_weekly"), 0, state.MaxSnapshots, 0), Monthly: p.read.intOf(c.has("keep_monthly"), 0, state.MaxSnapshots, 0),
		NotAtUpgrade: !p.read.boolOf(c.has("at_upgrade"), true),
		AtUpgrade:    p.read.boolOf(c.has("at_upgrade"), false),
		NotOffsite:   !p.read.boolOf(c.has("offsite"), true),
		TakeOver:     p.read.orNever(c.has("take_over"), time.Second, 30*24*time.Hour, 0),
	}
	if a := c.has("take_over"); a != nil {
		d.takeOverAt = a.nameAt
	}
	d.hasCopies, d.hasOffsite = c.has("copies") != nil, c.has("offsite") != nil
	wantsOneCopy := d.hasCopies && d.State.Copies == 1
	d.State.SecondCopy = p.read.boolOf(c.has("second_copy"), false) && !wantsOneCopy
	d.State.Freeze = p.read.boolOf(c.has("freeze"), d.State.SecondCopy && d.State.Every == 0)
	p.readRestoreDrillPolicy(d.State, c)
	p.readMirrorSettings(d, c)
	d.stateAt = b.at
}

// orNever reads a duration, or "never", which is -1.
func (r *reader) orNever(a *attribute, lowest, highest, otherwise time.Duration) time.Duration {
	if v, ok := r.value(a); ok && v.Type() == cty.String && !v.IsNull() && v.AsString() == "never" {
		return -1
	}
	return r.durationOf(a, lowest, highest, otherwise)
}

// settings reads the settings of a service's module. Type process has its own blocks instead.
func (p *parser) settings(d *serviceDecl, a *attribute) {
	if a == nil {
		return
	}
	if types.Runs(d.Type) {
		p.rep.fail(a.nameAt, "Pass settings as environment variables instead, in run { env = { ... } }.", "type %q has no settings", d.Type)
		return
	}
	given := p.read.settingsFor(d.Type, a)
	if given == nil {
		return
	}
	if d.Settings == nil {
		d.Settings = map[string]hcl.Expression{}
	}
	for _, name := range state.SortedKeys(given) {
		d.Settings[name] = given[name]
		d.exprs = append(d.exprs, boundExpr{"settings", wantString, given[name]})
	}
}

// settingsFor reads { NAME = VALUE ... } for a service of a type; nil if it is not that.
func (r *reader) settingsFor(typ string, a *attribute) map[string]hclsyntax.Expression {
	object, ok := r.object(a, "Write settings = { NAME = VALUE ... }.")
	if !ok {
		return nil
	}
	if typ == types.PostgreSQLServer {
		return r.readPostgreSQLSettings(object)
	}
	out := map[string]hclsyntax.Expression{}
	for _, it := range object.Items {
		name, ok := r.settingName(it.KeyExpr)
		if _, twice := out[name]; twice {
			r.rep.fail(it.KeyExpr.Range(), "Remove one of the two definitions.", "setting %q appears twice", name)
		} else if ok {
			checkSetting(r.rep, typ, name, it.KeyExpr.Range())
			out[name] = it.ValueExpr
		}
	}
	return out
}

func (r *reader) settingName(e hclsyntax.Expression) (string, bool) {
	ctx, ok := r.constant(e, nil)
	if !ok {
		return "", false
	}
	key, ok := ValueOf(e, ctx, r.rep)
	if !ok {
		return "", false
	}
	return item{value: key, at: e.Range()}.text(r.rep)
}

// checkSetting refuses a setting that the module does not know.
func checkSetting(rep *Reporter, typ, name string, at hcl.Range) {
	m, known := types.Known(typ)
	if known && !m.Any && !slices.Contains(m.SettingNames(), name) {
		rep.fail(at, suggest.WayOut(name, m.SettingNames(), "Remove the setting: this type of service has no settings."), "type %q has no setting %q", typ, name)
	}
}

// defaultState gives a service whose type has state the policy of an empty state block.
func defaultState(d *serviceDecl) {
	m := types.Of(d.Type)
	if d.State != nil || !m.Stateful || m.StateIn != (types.Setting{}) && d.Settings[m.StateIn.String()] == nil {
		return
	}
	d.State, d.stateAt = &state.StatePolicy{Managed: true, Copies: 1, Keep: state.DefaultKeep}, d.Range
}
