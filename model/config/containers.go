package config

import (
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A service may provide a container that hosts other services, as a database server hosts databases. Each guest runs on
// the provider's node, depends on it, and gets its settings. A guest refers to the provider as dep.container.

// containerAlias is the name by which a guest knows the service that provides its container.
const containerAlias = "container"

// provided is a container for services of one type.
type provided struct {
	typ      located
	settings map[string]hclsyntax.Expression // as the provider sees them
}

func (p *parser) provides(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("provides_container", "provides_container"))
	x := provided{typ: b.name}
	m, known := types.Known(x.typ.text)
	if !known || types.Runs(x.typ.text) {
		guests := slices.DeleteFunc(Types(), types.Runs)
		p.rep.fail(b.name.at, suggest.WayOut(x.typ.text, guests, ""), "%q is not a type of service that runs in a container", x.typ.text)
		return
	}
	if a := c.has("settings"); a != nil {
		if x.settings = p.read.settingsFor(x.typ.text, a); x.settings == nil {
			return
		}
	}
	if m.Any {
		p.rep.fail(b.name.at, "Put the settings into each service of this type instead.", "provides_container cannot be used for type %q, whose services share no server", x.typ.text)
	}
	d.provided = append(d.provided, x)
}

// enterContainers connects each guest to the service that provides its container.
func (p *parser) enterContainers() {
	byType := map[string][]string{}
	for _, name := range p.serviceNames() {
		for _, x := range p.services[name].provided {
			byType[x.typ.text] = append(byType[x.typ.text], name)
		}
	}
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		providers, named := byType[d.Type], d.container
		switch {
		case named.text == "" && len(providers) == 0, d.badType:
			continue
		case named.text == "" && len(providers) > 1:
			p.rep.fail(d.Range, fmt.Sprintf("Add container = %q to the service.", providers[0]), "service %q could run in the containers of %s, and does not say which to use", d.Name, suggest.Listing(providers))
			continue
		case named.text == "":
			named = located{providers[0], d.Range}
		case !slices.Contains(providers, named.text):
			p.rep.fail(named.at, suggest.WayOut(named.text, providers, fmt.Sprintf("Add provides_container %q {} to that service, or remove container here.", d.Type)),
				"no service %q provides a container for a %s", named.text, d.Type)
			continue
		}
		enter(p.rep, d, p.services[named.text], named.at)
	}
}

// enter makes a service the guest of another.
func enter(rep *Reporter, d, host *serviceDecl, at hcl.Range) {
	if i := slices.IndexFunc(d.links, func(l link) bool { return l.alias.text == containerAlias && l.relation != "activates_after" }); i >= 0 {
		rep.fail(d.links[i].alias.at, "Give this dependency another alias.", "the alias dep.%s of service %q is reserved for the service that provides its container", containerAlias, d.Name)
		return
	}
	l := link{relation: "depends_on", alias: located{containerAlias, at}, target: located{host.Name, at}}
	d.links, d.DependsOn, d.Container = append(d.links, l), setLink(d.DependsOn, l), host.Name
	if types.Of(host.Type).Carries != "" {
		attachDatabaseToServer(rep, d, host)
	}
	i := slices.IndexFunc(host.provided, func(x provided) bool { return x.typ.text == d.Type })
	for _, name := range state.SortedKeys(host.provided[i].settings) {
		if d.Settings[name] != nil {
			continue
		}
		e := (&named{read: &reader{rep: rep}, seenFrom: containerAlias}).in(host.provided[i].settings[name])
		if d.Settings == nil {
			d.Settings = map[string]hcl.Expression{}
		}
		d.Settings[name] = e
		d.exprs = append(d.exprs, boundExpr{"settings", wantString, e})
	}
}

// fromOutside returns self.X of a provider as its guests see it: dep.container.X.
func fromOutside(e *hclsyntax.ScopeTraversalExpr, alias string) hclsyntax.Expression {
	if e.Traversal.RootName() != "self" {
		return e
	}
	at := e.Traversal[0].SourceRange()
	return &hclsyntax.ScopeTraversalExpr{SrcRange: e.SrcRange,
		Traversal: append(hcl.Traversal{hcl.TraverseRoot{Name: "dep", SrcRange: at}, hcl.TraverseAttr{Name: alias, SrcRange: at}}, e.Traversal[1:]...)}
}
