package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ingresses returns those of a model without the excluded services. A path that loses its services stays, or its requests would
// go to another one. An ingress that loses all goes.
func ingresses(m *config.Model, excluded []string) (out []state.Ingress) {
	for _, declared := range m.Ingresses {
		in := declared.Ingress
		in.Paths = slices.Clone(in.Paths)
		for i, p := range in.Paths {
			in.Paths[i].Backends = slices.DeleteFunc(slices.Clone(p.Backends), func(b state.IngressBackend) bool { return slices.Contains(excluded, b.Service) })
		}
		if slices.ContainsFunc(in.Paths, leadsSomewhere) || !slices.ContainsFunc(declared.Paths, leadsSomewhere) {
			out = append(out, in)
		}
	}
	return out
}

func leadsSomewhere(p state.IngressPath) bool { return len(p.Backends) > 0 || p.Upstream != "" }

func shieldsService(p state.IngressPath) bool { return p.BufferUploads || p.MaxRequests > 0 }

// withHairpins fills in the default. An ingress that was deployed without one stays so: its services may rely on what DNS says.
func withHairpins(s *state.State, system string, ingresses []state.Ingress) []state.Ingress {
	ingresses = slices.Clone(ingresses)
	for i, in := range ingresses {
		predates := slices.ContainsFunc(s.Systems.At(system).WantedIngresses(), func(old state.Ingress) bool { return old.Name() == in.Name() && old.Hairpin == "" })
		if in.Hairpin == "" && !predates && s.Version >= state.ProxyOptionsVersion {
			ingresses[i].Hairpin = state.HairpinAuto
		}
	}
	return ingresses
}

// publish adds ingresses to a manifest and to its digest.
func (m *Manifest) publish(ingresses []state.Ingress) {
	if m.Ingresses = ingresses; len(ingresses) > 0 {
		encoded, _ := json.Marshal(ingresses) // plain data
		sum := sha256.Sum256(append(encoded, m.Digest...))
		m.Digest = hex.EncodeToString(sum[:16])
	}
}

// checkIngresses refuses ingresses that need what the cluster does not have.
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
		if s.Version < state.IngressVersion {
			c.fail(in.Range, "the model has an ingress, which not all nodes support yet", upgradeHint)
			return
		}
		if s.Version < state.AddressVersion && (in.DNS != nil || len(in.Floating) > 0) {
			c.fail(in.Range, fmt.Sprintf("ingress %s sets dns or floating_addresses, which not all nodes support yet", in.Name()), upgradeHint)
			return
		}
		if s.Version < state.ProxyOptionsVersion && in.HasProxyOptions() {
			c.fail(in.Range, fmt.Sprintf("ingress %s has options that not all nodes support yet", in.Name()), upgradeHint)
			return
		}
		if s.Version < state.ApplicationVersion && slices.ContainsFunc(in.Paths, shieldsService) {
			c.fail(in.Range, fmt.Sprintf("ingress %s sets buffer_uploads or max_requests, which not all nodes support yet", in.Name()), upgradeHint)
			return
		}
		c.checkUpstreams(in)
		c.checkFileRoots(in)
		for _, name := range in.Nodes {
			if !slices.Contains(members, name) && !c.hopeless() {
				c.fail(in.Range, fmt.Sprintf("ingress %s lists node %q, which is not a member of the cluster", in.Name(), name), nodeHint(name, members))
			}
			if n, _ := s.NodeByName(name); !n.Accepts(c.in.System) {
				c.fail(in.Range, fmt.Sprintf("ingress %s lists node %q, but %s", in.Name(), name, dedicatedElsewhere), "List other nodes in the ingress.")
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

// checkUpstreams tells early what the nodes would refuse: see routing.Sites.
func (c *composer) checkUpstreams(in config.Ingress) {
	if !slices.ContainsFunc(in.Paths, func(p state.IngressPath) bool { return len(p.Upstreams()) > 0 }) {
		return
	}
	networks := serving.NetworksOf(c.in.State, c.in.System)
	networks = slices.DeleteFunc(networks, func(name string) bool { return !strings.HasPrefix(name, c.in.System+"_") }) // the model says which it joins
	for _, s := range c.services {
		networks = append(networks, state.InstanceSpec{Network: s.Network}.SharedNetworks()...)
	}
	for _, id := range c.nodes {
		n := c.in.State.Nodes.At(id)
		if !c.in.State.IsMember(id) || !n.Serves(c.in.System, in.Ingress) || n.Down {
			continue
		}
		for _, p := range in.Paths {
			switch _, address := serving.Outward(c.in.State, n, networks, p); {
			case serving.MayNameLogin(p, address):
				c.fail(in.Range, fmt.Sprintf("ingress %s checks logins at %s, but that name matches either no service or several services in the networks of this system", in.Name(), address),
					fmt.Sprintf("Deploy the login service first, and join its network. If two services have the same name, write SERVICE.SYSTEM.internal. For a server outside the cluster, start the agents with --allow-upstream %s.", address))
				return
			case address != "":
				c.fail(in.Range, fmt.Sprintf("node %s does not allow ingress %s to forward requests to %s", n.Name, in.Name(), address),
					fmt.Sprintf("Start the agent of each node that serves the ingress with --allow-upstream %s, or list other nodes in the ingress.", address))
				return
			}
		}
	}
}

// checkFileRoots refuses a new directory in a new version of a package. Until that has arrived, a node would serve the same
// directory of the old version, which may never have been public.
func (c *composer) checkFileRoots(in config.Ingress) {
	for _, p := range in.Paths {
		if p.Files == nil || len(p.Backends) == 0 {
			continue
		}
		name := p.Backends[0].Service
		old, deployed := wantedOf(c.in.State, c.in.System, name)
		covers := func(o state.IngressPath) bool {
			return o.Files != nil && len(o.Backends) > 0 && o.Backends[0].Service == name && (o.Files.Root == "." || strings.HasPrefix(p.Files.Root+"/", o.Files.Root+"/"))
		}
		wasPublic := slices.ContainsFunc(c.in.State.Systems.At(c.in.System).WantedIngresses(), func(o state.Ingress) bool { return slices.ContainsFunc(o.Paths, covers) })
		if deployed && !wasPublic && !slices.Contains(SortedValues(c.in.Packages), old.Spec.Package) {
			c.fail(in.Range, fmt.Sprintf("ingress %s publishes an additional directory of the package %s, which changes in the same deployment: old files in that directory could be public for a short time", in.Name(), name),
				"Deploy the new package first and change the ingress afterwards, or give the package another name.")
		}
	}
}

// tellMissingFiles warns of serving nodes from which a constraint or a pin keeps a package.
func (p *Plan) tellMissingFiles(s *state.State, m Manifest) (warnings []string) {
	for _, in := range m.Ingresses {
		for _, b := range slices.DeleteFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Port != "" }) {
			for id, n := range s.Nodes.All() {
				serves := s.IsMember(id) && n.Serves(p.System, in) && !n.Down && !n.Draining
				if serves && !slices.ContainsFunc(m.Instances, func(r state.InstanceSpec) bool { return r.Service == b.Service && r.Node == id }) {
					warnings = append(warnings, fmt.Sprintf("node %s serves the ingress %s, but does not get the files of %s, because a pin or constraint excludes that node: list only nodes that have the files in the ingress", n.Name, in.Name(), b.Service))
				}
			}
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// ingressConflicts refuses the manifest of a new intent that Apply would refuse.
func ingressConflicts(s *state.State, system string, model *config.Model, m Manifest) config.Diagnostics {
	c, found := state.FindIngressConflict(s, system, m.Ingresses, m.Reserve, m.Release)
	if !found {
		return nil
	}
	at, hint := config.NoRange, "Give the service another port and publish it through an ingress, or use the ingress's attribute nodes to run the ingress on other nodes than the service."
	if i := slices.IndexFunc(model.Ingresses, func(in config.Ingress) bool { return in.Name() == c.Ingress }); i >= 0 {
		at = model.Ingresses[i].Range
	} else if service := model.Service(c.Port.Service); service != nil {
		at = service.Range
	}
	if c.Host != "" {
		hint = fmt.Sprintf("First deploy %s without this host name. If several systems share one model, use hosts = [var.host] and an ingress label without a dot.", c.Owner)
	}
	return config.Diagnostics{config.Problem(at, c.Describe(s), hint)}
}

// tellIngresses warns of changed ingresses that will not get the requests that one expects.
func (p *Plan) tellIngresses(s *state.State) (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	for _, in := range p.Ingresses {
		for _, host := range in.Hosts {
			_, domain, _ := strings.Cut(host, ".")
			if owner := s.HostOwner("*." + domain); owner != "" && owner != p.System && s.HostOwner(host) == "" {
				warn("requests for %s will go to this system, and no longer to *.%s of system %s", host, domain, owner)
			}
		}
		for _, path := range in.Paths {
			host, _, _ := strings.Cut(strings.TrimPrefix(path.Redirect, "https://"), "/")
			certificate, isOrdered := s.Certificates.Get(host)
			if owner := s.HostOwner(host); owner != "" && owner != p.System && isOrdered && certificate.Issued.Chain == "" {
				warn("%s redirects to %s of system %s, which has no certificate yet: clients get an error until the certificate is issued", in.Name(), host, owner)
			}
		}
		if len(in.Nodes) > 0 && !slices.ContainsFunc(in.Nodes, func(name string) bool { _, member := s.NodeByName(name); return member }) {
			warn("no node serves the ingress %s, because its attribute nodes lists no member of the cluster", in.Name())
		}
		if in.TLS.Mode == state.TLSOff && len(in.TrustedProxies) == 0 && in.HasPasswords() {
			warn("the ingress %s asks for passwords without TLS, so the passwords can be read on the network", in.Name())
		}
		for _, name := range in.Secrets() {
			if !s.Secrets.Has(state.SecretKey(p.System, name)) && p.Base > 0 { // a recovery brings its secrets later
				warn("the ingress %s needs a secret that was removed. To set the secret again: isonomia secret set %s", in.Name(), name)
			}
		}
	}
	return slices.Concat(warnings, p.tellSteering(s), certificateNotes(s, p.System, p.Ingresses))
}
