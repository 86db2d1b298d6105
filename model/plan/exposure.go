package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// PublicPorts returns the reservations of a manifest's ports that anybody can connect to, sorted by key.
func PublicPorts(m diff.Manifest) []state.Reservation {
	public := map[string]state.Reservation{}
	for _, r := range m.Instances {
		for _, res := range instanceReservations(r) {
			if res.Resource == "ports" && !r.Closes(res.Name) && r.Spec.Sockets[res.Name] == "" {
				public[res.Key()] = res
			}
		}
	}
	return query.SortedValues(public)
}

// ExposureWarnings warns of ports that are public only by default although they have clients in the cluster, and of cluster-only metrics ports that
// Prometheus cannot reach.
func ExposureWarnings(s *state.State, m *config.Model) (warnings []string) {
	used := servicesUsedWithinCluster(m)
	var open, unscraped []string
	for _, service := range m.Services {
		for _, p := range service.Ports {
			switch name := service.Name + "." + p.Name; {
			case p.Protocol == config.ProtocolUnix:
			case p.Expose == "" && (used[service.Name] || used[name]):
				open = append(open, name)
			case p.Expose == config.ExposeCluster && p.Metrics != "" && service.Network.Allow[p.Name] == nil:
				unscraped = append(unscraped, name)
			}
		}
	}
	if len(open) > 0 {
		warnings = append(warnings, fmt.Sprintf(`anybody can connect to %s, although perhaps only services in the cluster need to; set expose = "cluster" to block clients outside the cluster, or expose = "public" to confirm that the port is public`, query.ShortList(open)))
	}
	if len(unscraped) > 0 {
		warnings = append(warnings, fmt.Sprintf("a Prometheus outside this system cannot scrape %s from another machine; add the system of that Prometheus to allow, or serve the metrics on a public port", query.ShortList(unscraped)))
	}
	return warnings
}

// servicesUsedWithinCluster returns the names of the services that other services use, and, as SERVICE.PORT, the ports behind an ingress.
func servicesUsedWithinCluster(m *config.Model) map[string]bool {
	used := map[string]bool{}
	for _, service := range m.Services {
		for _, name := range query.LinkedServices(service) {
			used[name] = true
		}
	}
	for _, in := range m.Ingresses {
		for _, backend := range in.Backends() {
			used[backend.Service+"."+backend.Port] = true
		}
	}
	return used
}
