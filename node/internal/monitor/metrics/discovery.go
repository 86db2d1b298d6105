package metrics

import (
	"maps"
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

// direct reports whether scrapes must go to the process's own port. At the address they would wake the service and
// keep it awake, or, with siblings or a shared port, might be answered by another instance.
func (t *Target) direct() bool {
	return t.Instance.Spec.Floating && (t.Instance.OnDemand != nil || t.Instance.PerNode || t.Instance.Spec.Scopes[t.Port] == state.PortShared)
}

// Name is the target's label instance, which outlasts updates. It begins with the system and a slash.
func (t *Target) Name(s *state.State) string {
	return t.Instance.System + "/" + t.Instance.Label() + ":" + t.Port + "@" + s.NodeName(t.Instance.Node)
}

func (t *Target) labels(s *state.State) map[string]string {
	return map[string]string{labelSystem: t.Instance.System, labelService: t.Service, labelNode: s.NodeName(t.Instance.Node), "instance": t.Name(s)}
}

// Group returns the target at its address. ok is false if only its node's agent can scrape it.
func (t *Target) Group(s *state.State) (_ api.TargetGroup, ok bool) {
	path, query, _ := strings.Cut(t.Path, "?")
	labels := t.labels(s)
	labels["__metrics_path__"] = path
	params, _ := url.ParseQuery(query) // the model's parser has checked it
	for name := range params {
		labels["__param_"+name] = params.Get(name)
	}
	address := net.JoinHostPort(s.AnnouncedHost(t.Instance.InstanceSpec), strconv.Itoa(t.Instance.Spec.Ports[t.Port]))
	return api.TargetGroup{Targets: []string{address}, Labels: labels}, !t.direct() && !t.Instance.Closes(t.Port)
}

// ThroughAgents returns the targets at the listeners at which their nodes are scraped.
func ThroughAgents(s *state.State, targets []Target) []api.TargetGroup {
	nodes, groups := map[string]api.TargetGroup{}, []api.TargetGroup{}
	for _, g := range NodeTargets(s) {
		nodes[g.Labels["instance"]] = g
	}
	for _, t := range targets {
		if g, ok := nodes[s.NodeName(t.Instance.Node)]; ok {
			g.Labels = maps.Clone(g.Labels)
			maps.Copy(g.Labels, t.labels(s))
			g.Labels["__param_instance"] = t.Name(s)
			groups = append(groups, g)
		}
	}
	return groups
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
