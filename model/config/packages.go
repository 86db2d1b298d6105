package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A service of type package has files that other services use; package.NAME is their directory. That directory differs
// between nodes, so it is a placeholder until the service that uses it starts or is built.

// usedIn returns the packages that references name, each with its place.
func usedIn(references []hcl.Traversal) (out []step) {
	for _, t := range references {
		if path := stepsOf(t); path[0].name == "package" && len(path) > 1 {
			out = append(out, path[1])
		}
	}
	return out
}

// packagesValue returns what stands for the packages that references name.
func packagesValue(references []hcl.Traversal) cty.Value {
	texts := map[string]cty.Value{}
	for _, s := range usedIn(references) {
		texts[s.name] = cty.StringVal(state.PackagePlaceholder(s.name))
	}
	return cty.ObjectVal(texts)
}

// buildNames returns what an attribute of a build may refer to, and notes the packages among that.
func (d *serviceDecl) buildNames(a *attribute, known map[string]cty.Value) map[string]cty.Value {
	if a == nil {
		return known
	}
	names := map[string]cty.Value{}
	maps.Copy(names, known)
	if used := usedIn(syntax.Variables(a.expr)); len(used) > 0 {
		names["package"] = packagesValue(syntax.Variables(a.expr))
		d.builtWith = append(d.builtWith, used...)
	}
	return names
}

// checkPackages finds the packages that services use. They may be built with others, so it also finds an order.
func checkPackages(p *parser) {
	var all []string
	for _, name := range p.serviceNames() {
		if p.services[name].Type == types.Package {
			all = append(all, name)
		}
	}
	uses := map[string]bool{}
	for _, name := range p.serviceNames() {
		d := p.services[name]
		var used []step
		for _, e := range d.exprs {
			used = append(used, usedIn(syntax.Variables(e.expr))...)
		}
		path := onPath(p.services, d, nil, map[string]bool{})
		p.rep.chargeEvalSteps(d.Range, spreadSteps*len(path))
		if used = append(used, path...); d.Run != nil {
			names := strings.Fields(d.Run.Launch.Path)
			for _, s := range path {
				names = append(names, s.name)
			}
			d.Run.Launch.Path = strings.Join(names, " ")
		}
		if d.Uses = checkUsed(p, used, all); d.Build != nil {
			d.Build.Uses = checkUsed(p, d.builtWith, all)
		}
		checkNixStoreUse(p, d)
		for _, s := range append(used, d.builtWith...) {
			uses[s.name] = true
		}
	}
	for _, name := range all {
		switch d := p.services[name]; {
		case len(d.Packages) == 0:
			p.rep.fail(d.Range, fmt.Sprintf(`Add package = "./%s", naming the directory with the package's files.`, name), "service %q is a package and has no files", name)
		case d.instancesAt == d.Range: // it does not say how many
			d.All, d.Instances = !uses[name] || p.model.isIngressBackend(name), 0
		}
	}
	if _, around := p.model.BuildOrder(); around != nil {
		p.rep.fail(around.Range, "Break the cycle: build one of these packages without using the other.", "the build of package %q depends on that package itself", around.Name)
	}
}

// onPath adds to found the packages that a service names in uses, each followed by those that it names itself.
func onPath(services map[string]*serviceDecl, d *serviceDecl, found []step, seen map[string]bool) []step {
	for _, s := range d.uses {
		if seen[s.name] {
			continue
		}
		seen[s.name] = true
		if found = append(found, s); services[s.name] != nil {
			found = onPath(services, services[s.name], found, seen)
		}
	}
	return found
}

func checkUsed(p *parser, used []step, packages []string) []string {
	var names []string
	for _, s := range used {
		if d := p.services[s.name]; d == nil || d.Type != types.Package {
			hint := suggest.WayOut(s.name, packages, fmt.Sprintf(`Add service %q { type = "package" }.`, s.name))
			if d != nil && !d.badType {
				hint = fmt.Sprintf(`Service %q is not a package. Put the files that both services need into a service of type = "package".`, s.name)
			}
			p.rep.fail(s.at, hint, "there is no package %q", s.name)
			continue
		}
		names = append(names, s.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// BuildOrder returns the services so that each comes after the packages that its build uses. around is a service on a cycle, or nil.
func (m *Model) BuildOrder() (order []*Service, around *Service) {
	const begun, done = 1, 2
	seen := map[*Service]int{}
	var visit func(s *Service)
	visit = func(s *Service) {
		if s == nil || seen[s] == done {
			return
		}
		if seen[s] == begun {
			around = s
			return
		}
		seen[s] = begun
		if s.Build != nil {
			for _, name := range s.Build.Uses {
				visit(m.Service(name))
			}
		}
		seen[s] = done
		order = append(order, s)
	}
	for _, s := range m.Services {
		visit(s)
	}
	return order, around
}
