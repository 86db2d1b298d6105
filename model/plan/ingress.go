package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ingressesWithoutExcluded returns a model's ingresses without the excluded services. A path that loses all its services stays, because its requests
// would otherwise go to another path. An ingress that loses all its services is dropped.
func ingressesWithoutExcluded(m *config.Model, excluded []string) (out []state.Ingress) {
	for _, declared := range m.Ingresses {
		in := declared.Ingress
		in.Paths = slices.Clone(in.Paths)
		for i, p := range in.Paths {
			in.Paths[i].Backends = slices.DeleteFunc(slices.Clone(p.Backends), func(b state.IngressBackend) bool { return slices.Contains(excluded, b.Service) })
		}
		if slices.ContainsFunc(in.Paths, hasBackendOrUpstream) || !slices.ContainsFunc(declared.Paths, hasBackendOrUpstream) {
			out = append(out, in)
		}
	}
	return out
}

func hasBackendOrUpstream(p state.IngressPath) bool { return len(p.Backends) > 0 || p.Upstream != "" }

// checkIngresses rejects ingresses that need a feature, node or secret that the cluster does not have.
func (c *composer) checkIngresses() {
	if c.in.Adapt {
		return
	}
	s, rep := c.in.State, &config.Reporter{}
	var members []string
	for _, id := range c.nodes {
		if s.IsMember(id) {
			members = append(members, s.NodeName(id))
		}
	}
	for _, in := range c.in.Model.Ingresses {
		if planned, isDeployed := findIngress(c.ingresses, in.Name()); isDeployed {
			in.Workers = planned.Workers
		}
		c.checkUpstreams(in)
		c.checkStaticFileRoots(in)
		for _, name := range in.Nodes {
			if !slices.Contains(members, name) && !c.shouldAbort() {
				c.fail(in.Range, fmt.Sprintf("ingress %s lists node %q, which is not a member of the cluster", in.Name(), name), nodeHint(name, members))
			}
			if n, _ := s.NodeByName(name); !n.Accepts(c.in.System) {
				c.fail(in.Range, fmt.Sprintf("ingress %s lists node %q, but %s", in.Name(), name, dedicatedWorkerReason), "List other nodes in the ingress.")
			}
		}
		for _, name := range in.Secrets() {
			if c.secrets.Versions[name] == 0 {
				config.NoSecret(name, in.Range, c.secrets, rep)
			}
		}
	}
	c.diags = append(c.diags, rep.Result()...)
}

// checkUpstreams rejects at deployment the upstream servers that the nodes would refuse to forward to: see routing.Sites.
func (c *composer) checkUpstreams(in config.Ingress) {
	if !slices.ContainsFunc(in.Paths, func(p state.IngressPath) bool { return len(p.Upstreams()) > 0 }) {
		return
	}
	networks := serving.NetworksOf(c.in.State, c.in.System)
	networks = slices.DeleteFunc(networks, func(name string) bool { return !strings.HasPrefix(name, c.in.System+"_") }) // Keep only the system's own networks. The new model says which others it joins.
	for _, s := range c.services {
		networks = append(networks, state.InstanceSpec{Network: s.Network}.SharedNetworks()...)
	}
	for _, id := range c.nodes {
		n := c.in.State.Nodes.At(id)
		if !c.in.State.IsMember(id) || !n.Serves(c.in.System, in.Ingress) || n.Down {
			continue
		}
		for _, p := range in.Paths {
			switch _, address := serving.Outward(c.in.State, n, c.in.System, networks, p); {
			case serving.MayNameLogin(p, address):
				c.fail(in.Range, fmt.Sprintf("ingress %s checks logins at %s, but that name matches either no service or several services in the networks of this system", in.Name(), address),
					"Deploy the login service first, and join its network. If two services have the same name, write SERVICE.SYSTEM.internal. For a server outside the cluster, run:\n  "+c.commandToAllowUpstream(in.Ingress, address))
				return
			case address != "":
				c.fail(in.Range, fmt.Sprintf("node %s does not allow ingress %s to forward requests to %s", n.Name, in.Name(), address),
					"List other nodes in the ingress, or run:\n  "+c.commandToAllowUpstream(in.Ingress, address))
				return
			}
		}
	}
}

// checkStaticFileRoots rejects publishing a new directory of a package that changes in the same deployment. Until the new version arrives, a node
// would serve that directory of the old version, which may never have been public.
func (c *composer) checkStaticFileRoots(in config.Ingress) {
	for _, p := range in.Paths {
		if p.Files == nil || len(p.Backends) == 0 {
			continue
		}
		name := p.Backends[0].Service
		old, deployed := query.WantedInstance(c.in.State, c.in.System, name)
		covers := func(o state.IngressPath) bool {
			return o.Files != nil && len(o.Backends) > 0 && o.Backends[0].Service == name && (o.Files.Root == "." || strings.HasPrefix(p.Files.Root+"/", o.Files.Root+"/"))
		}
		wasPublic := slices.ContainsFunc(c.in.State.Systems.At(c.in.System).WantedIngresses(), func(o state.Ingress) bool { return slices.ContainsFunc(o.Paths, covers) })
		if deployed && !wasPublic && !slices.Contains(query.SortedValues(c.in.Packages), old.Spec.Package) {
			c.fail(in.Range, fmt.Sprintf("ingress %s publishes an additional directory of the package %s, which changes in the same deployment: old files in that directory could be public for a short time", in.Name(), name),
				"Deploy the new package first and change the ingress afterwards, or give the package another name.")
		}
	}
}

// ingressConflicts reports the host name and port conflicts for which State.Apply would reject a new manifest.
func ingressConflicts(s *state.State, system string, model *config.Model, m diff.Manifest) config.Diagnostics {
	c, found := state.FindIngressConflict(s, system, m.Ingresses, m.Reserve, m.Release)
	if !found {
		return nil
	}
	at, hint := config.NoRange, "Give the service another port and publish it through an ingress, or use the ingress's setting nodes to run the ingress on other nodes than the service."
	if i := slices.IndexFunc(model.Ingresses, func(in config.Ingress) bool { return in.Name() == c.Ingress }); i >= 0 {
		at = model.Ingresses[i].Range
	} else if service := model.Service(c.Port.Service); service != nil {
		at = service.Range
	}
	if c.Host == state.AnyHost {
		hint = fmt.Sprintf("First deploy %s without approve_hosts. For a copy of a system, take approve_hosts from a variable: an empty value turns it off.", c.Owner)
	} else if c.Host != "" {
		hint = fmt.Sprintf("First deploy %s without this host name. If several systems share one %s", c.Owner, suggest.InLanguage(m.OfCompose,
			"Compose file, take the host from a variable.", "model, use hosts = [var.host] and an ingress label without a dot."))
	}
	return config.Diagnostics{config.Problem(at, c.Describe(s), hint)}
}
