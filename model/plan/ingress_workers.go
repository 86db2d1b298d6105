package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A node that serves an ingress has its keys, passwords and files, and sees its requests. So a worker serves only the ingresses that name it, and
// those whose services may all run on it.

// withAdmittedWorkers returns the ingresses with the workers that may serve them.
func (in Compose) withAdmittedWorkers(ingresses []state.Ingress) []state.Ingress {
	s := in.State
	if len(ingresses) == 0 || !s.IsUpgraded() || !in.hasPlacementRules(in.Model.Services) {
		return ingresses
	}
	c, deployed := in.composer(), TrustIn(config.ParseKnown, s)
	c.bind()
	ingresses = slices.Clone(ingresses)
	for i, wanted := range ingresses {
		wanted.Workers = c.workersAdmittedTo(wanted.Name())
		// Earlier releases limited no ingress. Clients may depend on its workers, so only a deployment takes it from them, and only if there are any.
		if old, exists := findIngress(s.Systems.At(in.System).WantedIngresses(), wanted.Name()); exists && wanted.Workers.AreLimited && !old.Workers.AreLimited {
			before := deployed.composerForSystem(in.System)
			predatesLimits := before != nil && before.workersAdmittedTo(old.Name()).AreLimited
			if predatesLimits && (in.Adapt || len(in.workersExcludedFrom(wanted)) == 0) {
				continue
			}
		}
		ingresses[i] = wanted
	}
	return ingresses
}

func findIngress(all []state.Ingress, name string) (state.Ingress, bool) {
	if i := slices.IndexFunc(all, func(in state.Ingress) bool { return in.Name() == name }); i >= 0 {
		return all[i], true
	}
	return state.Ingress{}, false
}

// hasPlacementRules reports whether the model could forbid a node to one of the services, now or once that node has joined.
func (in Compose) hasPlacementRules(services []*config.Service) bool {
	return len(in.Model.Nodes) > 0 || slices.ContainsFunc(services, func(s *config.Service) bool {
		_, isPinned := in.Model.Distribution.Pin[s.Name]
		return isPinned || len(s.Constraints) > 0
	})
}

func (c *composer) workersAdmittedTo(ingress string) (workers state.IngressWorkers) {
	services := c.servicesBehind(ingress)
	if workers.AreLimited = len(services) > 0 && c.in.hasPlacementRules(services); !workers.AreLimited {
		return workers
	}
	for _, id := range c.nodes {
		isForbidden := func(s *config.Service) bool { return c.isNodeForbidden(s, id) }
		if c.in.State.IsMember(id) && !c.in.State.Nodes.At(id).Server && !slices.ContainsFunc(services, isForbidden) {
			workers.IDs = append(workers.IDs, id)
		}
	}
	return workers
}

// servicesBehind returns the services whose placement rules apply to an ingress, including undeployed ones. There are none if it names its nodes.
func (c *composer) servicesBehind(ingress string) (services []*config.Service) {
	i := slices.IndexFunc(c.in.Model.Ingresses, func(in config.Ingress) bool { return in.Name() == ingress })
	if i < 0 || len(c.in.Model.Ingresses[i].Nodes) > 0 {
		return nil
	}
	names := slices.Clone(c.in.Model.Ingresses[i].BelongsTo)
	for _, p := range c.in.Model.Ingresses[i].Paths {
		for _, b := range p.Backends {
			names = append(names, b.Service)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s := c.in.Model.Service(name); s != nil {
			services = append(append(services, s), c.servicesSharingNode(s)...)
		}
	}
	return services
}

// workersExcludedFrom returns the names of the workers that would serve an ingress, were it not for the placement rules of its services.
func (in Compose) workersExcludedFrom(ingress state.Ingress) (names []string) {
	for id, n := range in.State.Nodes.Refs("") {
		if ingress.Workers.AreLimited && in.State.IsMember(id) && n.Accepts(in.System) && !n.Serves(in.System, ingress) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// warnOfWorkersWithoutIngress names the workers at which clients could expect an ingress, unless the deployed ingress excludes them already.
func (c *composer) warnOfWorkersWithoutIngress() {
	for _, in := range c.ingresses {
		old, _ := findIngress(c.in.State.Systems.At(c.in.System).WantedIngresses(), in.Name())
		known := c.in.workersExcludedFrom(old)
		if names := slices.DeleteFunc(c.in.workersExcludedFrom(in), func(name string) bool { return slices.Contains(known, name) }); len(names) > 0 {
			c.warn("the ingress %s is not served by %s, because a worker gets no keys of services that may not run on it: if clients connect there, list all nodes that serve the ingress in its setting nodes",
				in.Name(), query.ShortList(names))
		}
	}
}

// ingressesWithFilesOf returns the ingresses that serve s as static files, unless s is also installed for another purpose.
func (c *composer) ingressesWithFilesOf(s *config.Service) []state.Ingress {
	if s.Type != types.Package || s.Settings[types.PackageTargetDir.String()] != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.ingresses), func(in state.Ingress) bool { return !in.ServesFilesOf(s.Name) })
}

// withholdsSiteFrom reports whether s has the files of a site, and n is a worker that does not serve them.
func (c *composer) withholdsSiteFrom(s *config.Service, n state.Node) bool {
	if n.Server || !c.in.State.IsUpgraded() {
		return false
	}
	sites := c.ingressesWithFilesOf(s)
	return len(sites) > 0 && !slices.ContainsFunc(sites, func(in state.Ingress) bool { return n.Serves(c.in.System, in) })
}
