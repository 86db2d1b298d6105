package state

import (
	"cmp"
	"slices"
	"strings"
)

// VisitVersion is the first version with HealthSpec.Host and .Headers, and in which new versions are compared: see Update.NoCompare.
const VisitVersion = 11

// Visit is a request as an ingress would pass it to a port of a service.
type Visit struct {
	Port  string // its name
	Host  string
	Path  string // as the service gets it
	HTTPS bool   // the visitor has used it
	H2C   bool
	TLS   bool `json:",omitempty"` // the service speaks it
}

// Visits returns one Visit for each port of a service to which an ingress leads, or will.
func (sys System) Visits(service string) (visits []Visit) {
	for _, in := range slices.Concat(sys.published().Wanted, sys.published().Former) {
		for _, path := range slices.Backward(in.Paths) { // the shortest prefix first
			for _, b := range path.Backends {
				if b.Service != service || path.Files != nil || slices.ContainsFunc(visits, func(v Visit) bool { return v.Port == b.Port }) {
					continue
				}
				v := Visit{Port: b.Port, Host: cmp.Or(path.RequestHeaders["Host"], in.visitedHost()), Path: path.Prefix, HTTPS: in.TLS.Mode != TLSOff, H2C: path.Protocol == UpstreamH2C, TLS: path.Protocol == UpstreamHTTPS}
				if path.StripPrefix {
					v.Path = "/"
				}
				visits = append(visits, v)
			}
		}
	}
	return visits
}

// VisitOf returns the Visit for one port, if an ingress leads there.
func (sys System) VisitOf(service, port string) (Visit, bool) {
	for _, v := range sys.Visits(service) {
		if v.Port == port {
			return v, true
		}
	}
	return Visit{}, false
}

// visitedHost returns a name under which the ingress answers.
func (in Ingress) visitedHost() string {
	for _, host := range in.Hosts {
		if !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return strings.Replace(in.Name(), "*", "www", 1)
}
