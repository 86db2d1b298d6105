package metrics

import (
	"maps"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// Endpoint is a port and URL path at which a service exposes its own metrics.
type Endpoint struct{ Service, Port, Path string }

// Endpoints returns the metrics endpoints that a model (deployment description) declares.
func Endpoints(m *config.Model) (all []Endpoint) {
	for _, s := range m.Services {
		for _, p := range s.Ports {
			if p.Metrics != "" {
				all = append(all, Endpoint{s.Name, p.Name, p.Metrics})
			}
		}
	}
	return all
}

// Target is a Prometheus scrape target: the metrics Endpoint of one instance.
type Target struct {
	Endpoint
	Instance state.Instance
}

// Targets returns one scrape target for each endpoint of each active instance. During an update, the new instance replaces the old one with the same
// node and index.
func Targets(s *state.State, system string, endpoints []Endpoint) (all []Target) {
	for _, e := range endpoints {
		bySlot := map[string]state.Instance{}
		for _, r := range s.ServiceInstances(system, e.Service) {
			slot := r.Node + "/" + strconv.Itoa(r.Index)
			if _, taken := bySlot[slot]; r.Phase == state.Active && r.Spec.Ports[e.Port] != 0 && (!taken || !r.Obsolete) {
				bySlot[slot] = r
			}
		}
		for _, slot := range state.SortedKeys(bySlot) {
			all = append(all, Target{e, bySlot[slot]})
		}
	}
	return all
}

// needsDirectScrape reports whether scrapes must go to the process's own port. At the service's address, they would keep an on-demand service awake,
// or might be answered by another instance.
func (t *Target) needsDirectScrape() bool {
	return t.Instance.Spec.Floating && (t.Instance.OnDemand != nil || t.Instance.PerNode || t.Instance.Spec.Scopes[t.Port] == state.PortShared)
}

// Name returns the target's "instance" label, which stays the same across updates. It begins with the system's name and a slash.
func (t *Target) Name(s *state.State) string {
	return t.Instance.System + "/" + t.Instance.Label() + ":" + t.Port + "@" + s.NodeName(t.Instance.Node)
}

func (t *Target) scrapeLabels(s *state.State) map[string]string {
	return map[string]string{labelSystem: t.Instance.System, labelService: t.Service, labelNode: s.NodeName(t.Instance.Node), "instance": t.Name(s)}
}

// Group returns the target at the service's address, in Prometheus's service discovery format. ok is false if only its agent can scrape it.
func (t *Target) Group(s *state.State) (_ api.TargetGroup, ok bool) {
	path, query, _ := strings.Cut(t.Path, "?")
	labels := t.scrapeLabels(s)
	labels["__metrics_path__"] = path
	params, _ := url.ParseQuery(query) // cannot fail: the configuration parser has validated the query
	for name := range params {
		labels["__param_"+name] = params.Get(name)
	}
	address := net.JoinHostPort(s.AnnouncedHost(t.Instance.InstanceSpec), strconv.Itoa(t.Instance.Spec.Ports[t.Port]))
	return api.TargetGroup{Targets: []string{address}, Labels: labels}, !t.needsDirectScrape() && !t.Instance.Closes(t.Port)
}

// ThroughAgents returns Prometheus service discovery entries that scrape each target through the same agent's HTTPS listener as its node.
func ThroughAgents(s *state.State, targets []Target) []api.TargetGroup {
	nodes, groups := map[string]api.TargetGroup{}, []api.TargetGroup{}
	for _, g := range NodeTargets(s) {
		nodes[g.Labels["instance"]] = g
	}
	for _, t := range targets {
		if g, ok := nodes[s.NodeName(t.Instance.Node)]; ok {
			g.Labels = maps.Clone(g.Labels)
			maps.Copy(g.Labels, t.scrapeLabels(s))
			g.Labels["__param_instance"] = t.Name(s)
			groups = append(groups, g)
		}
	}
	return groups
}

// NodeTargets returns a scrape target for each member, even one that is down, so that Prometheus notices it. A node without its own HTTPS listener is
// scraped through a manager's. All nodes return the same list, and Prometheus drops the duplicates.
func NodeTargets(s *state.State) []api.TargetGroup {
	var through state.Node
	for _, n := range s.Nodes.All() {
		if n.Server && !n.Left && !n.Removed && httpsListenerAddress(n) != "" && (through.ID == "" || through.Down || through.Away > 0) {
			through = n
		}
	}
	groups := []api.TargetGroup{}
	for _, n := range s.Nodes.All() {
		g := api.TargetGroup{Targets: []string{httpsListenerAddress(n)}, Labels: map[string]string{"instance": n.Name, "__scheme__": "https"}}
		if g.Targets[0] == "" {
			g.Targets[0], g.Labels["__param_node"] = httpsListenerAddress(through), n.Name
		}
		if !n.Left && !n.Removed && g.Targets[0] != "" {
			groups = append(groups, g)
		}
	}
	return groups
}

func httpsListenerAddress(n state.Node) string { return n.Attributes[access.AttrHTTPS] }
