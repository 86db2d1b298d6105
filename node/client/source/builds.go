package source

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// systemsOf returns the platforms of the members, such as linux/amd64, sorted.
func systemsOf(members []api.Member) (all []string) {
	for _, m := range members {
		if system := config.SystemOf(m.Attributes); system != "/" && !slices.Contains(all, system) {
			all = append(all, system)
		}
	}
	slices.Sort(all)
	return all
}

// Build calls build for a package, and stores the result in trees. A package that names no platform is built for each platform of the
// members. If some of these builds fail, Build returns notes instead of an error: those nodes may be down, or never run the service.
func Build(members []api.Member, svc *config.Service, pkg config.Package, trees map[string]string, build func(config.Package) (string, error)) (notes []string, err error) {
	systems := systemsOf(members)
	if pkg.System != "" || len(systems) == 0 {
		trees[pkg.Key(svc.Name)], err = build(pkg)
		return nil, err
	}
	var first error
	for _, system := range systems {
		one := pkg
		one.System = system
		tree, err := build(one)
		if err != nil {
			first = cmp.Or(first, err)
			why, _, _ := strings.Cut(err.Error(), "\n")
			notes = append(notes, fmt.Sprintf("service %s cannot run on nodes with %s, because its build for that platform failed: %s. If the service need not run on those nodes, write package = { %q = \"./%s\" }, with an entry for each platform on which it may run",
				svc.Name, system, why, other(systems, system), pkg.Location))
			continue
		}
		ForSystem(svc, pkg, system, tree, trees)
	}
	if trees[svc.Name] == "" {
		return nil, first
	}
	return notes, nil
}

// ForSystem stores the tree of a package for one platform in trees. If the model names no platform, it also stores the
// first tree under the service's name, where earlier releases look.
func ForSystem(svc *config.Service, pkg config.Package, system, tree string, trees map[string]string) {
	trees[config.PackageKey(svc.Name, system)] = tree
	if pkg.System == "" && trees[svc.Name] == "" {
		trees[svc.Name] = tree
	}
}

func other(systems []string, system string) string {
	return systems[(slices.Index(systems, system)+1)%len(systems)]
}
