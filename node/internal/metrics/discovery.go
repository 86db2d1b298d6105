package metrics

import (
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Endpoint is a port at which a service serves its own metrics.
type Endpoint struct{ Service, Port, Path string }

// Endpoints returns those that a model names.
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

// Target is an Endpoint of one instance.
type Target struct {
	Endpoint
	Instance state.Instance
}

// Targets returns one target for each endpoint, node and index with an active instance. During an update that is the new one.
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

// Direct reports whether scrapes must go to the process's own port. At the address they would wake the service and
// keep it awake, or, with siblings or a shared port, might be answered by another instance. A closed port is reached only
// through the proxy, which keeps to the node.
func (t *Target) Direct() bool {
	relayed := t.Instance.Spec.Scopes[t.Port] == state.PortShared && !t.Instance.Closes(t.Port)
	return t.Instance.Spec.Floating && (t.Instance.OnDemand != nil || t.Instance.PerNode || relayed)
}

// Group returns the target for Prometheus, given the ports of the instance's process. Its labels outlast updates.
func (t *Target) Group(s *state.State, own map[string]int) (_ api.TargetGroup, ok bool) {
	r, node := &t.Instance, s.NodeName(t.Instance.Node)
	port := r.Spec.Ports[t.Port]
	if t.Direct() {
		port = own[t.Port]
	}
	path, query, _ := strings.Cut(t.Path, "?")
	labels := map[string]string{"__metrics_path__": path, labelSystem: r.System, labelService: r.Service, labelNode: node,
		"instance": r.System + "/" + r.Label() + ":" + t.Port + "@" + node}
	if r.Closes(t.Port) {
		labels["__meta_isonomia_expose"] = config.ExposeCluster
	}
	params, _ := url.ParseQuery(query) // the model's parser has checked it
	for name := range params {
		labels["__param_"+name] = params.Get(name)
	}
	return api.TargetGroup{Targets: []string{net.JoinHostPort(s.AnnouncedHost(r.InstanceSpec), strconv.Itoa(port))}, Labels: labels}, port > 0 && port < 1<<16
}

// NodeTargets returns a target for each member, also for one that is down, so that Prometheus notices it. A node is
// scraped at its own HTTPS listener, or else through a manager's. All nodes give the same list, whose duplicates Prometheus drops.
func NodeTargets(s *state.State) []api.TargetGroup {
	var through state.Node
	for _, n := range s.Nodes.All() {
		if n.Server && !n.Left && !n.Removed && listener(n) != "" && (through.ID == "" || through.Down || through.Away > 0) {
			through = n
		}
	}
	groups := []api.TargetGroup{}
	for _, n := range s.Nodes.All() {
		g := api.TargetGroup{Targets: []string{listener(n)}, Labels: map[string]string{"instance": n.Name, "__scheme__": "https"}}
		if g.Targets[0] == "" {
			g.Targets[0], g.Labels["__param_node"] = listener(through), n.Name
		}
		if !n.Left && !n.Removed && g.Targets[0] != "" {
			groups = append(groups, g)
		}
	}
	return groups
}

// listener returns the HOST:PORT of a node's HTTPS listener, or "".
func listener(n state.Node) string { return n.Attributes[access.AttrHTTPS] }
