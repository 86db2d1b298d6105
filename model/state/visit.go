package state

import (
	"cmp"
	"slices"
	"strings"
)

// Visit describes a typical request that an ingress would forward to a port of a service. Health probes use it to imitate a real client.
type Visit struct {
	Port  string // port name
	Host  string
	Path  string // the path as the service receives it, after any prefix is stripped
	HTTPS bool   // the client connected to the ingress over HTTPS
	H2C   bool
	TLS   bool `json:",omitempty"` // the ingress connects to the service over TLS
}

// Visits returns a sample request for each port of a service that a current or upcoming ingress routes to.
func (sys System) Visits(service string) (visits []Visit) {
	for _, in := range slices.Concat(sys.ingressRecord().Wanted, sys.ingressRecord().Former) {
		for _, path := range slices.Backward(in.Paths) { // visit the paths with the shortest prefix first
			for _, b := range path.Backends {
				if b.Service != service || path.Files != nil || slices.ContainsFunc(visits, func(v Visit) bool { return v.Port == b.Port }) {
					continue
				}
				v := Visit{Port: b.Port, Host: cmp.Or(path.RequestHeaders["Host"], in.sampleHostName()), Path: path.Prefix, HTTPS: in.TLS.Mode != TLSOff, H2C: path.Protocol == UpstreamH2C, TLS: path.Protocol == UpstreamHTTPS}
				if path.StripPrefix {
					v.Path = "/"
				}
				visits = append(visits, v)
			}
		}
	}
	return visits
}

// VisitOf returns the sample request for one port of a service, if an ingress routes to that port.
func (sys System) VisitOf(service, port string) (Visit, bool) {
	for _, v := range sys.Visits(service) {
		if v.Port == port {
			return v, true
		}
	}
	return Visit{}, false
}

// sampleHostName returns a concrete host name that the ingress serves, replacing a wildcard with "www" if necessary.
func (in Ingress) sampleHostName() string {
	for _, host := range in.Hosts {
		if !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return strings.Replace(in.Name(), "*", "www", 1)
}
