package state

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// PlainAccess says which paths of a new HTTPS host are still served by plain HTTP until its first certificate arrives. Empty means none.
type PlainAccess string

// Which paths of a new HTTPS host stay reachable by plain HTTP until its first certificate arrives.
const (
	PlainPublic PlainAccess = "public" // only the paths that require no password
	PlainAll    PlainAccess = "all"    // all paths, because they required the same passwords over plain HTTP before
)

// PlainAccess returns which paths of a TLS host are still served by plain HTTP.
func (sys System) PlainAccess(host string) PlainAccess { return sys.ingressRecord().Plain[host] }

// Wildcard returns the wildcard name that matches a host, such as "*.example.org" for "www.example.org".
func Wildcard(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// computePlainHTTPAccess returns the new Published.Plain for a system whose ingresses change to wanted at the given time.
func computePlainHTTPAccess(s *State, sys System, wanted []Ingress, at time.Time) map[string]PlainAccess {
	plain, inForce := map[string]PlainAccess{}, map[string]Ingress{}
	maps.Copy(plain, sys.ingressRecord().Plain)
	for _, in := range sys.Ingresses() {
		for _, host := range in.Hosts {
			inForce[host] = in
		}
	}
	for _, in := range wanted {
		for _, host := range in.Hosts {
			was := host
			if _, exact := inForce[host]; !exact {
				was = Wildcard(host)
			}
			access := sys.PlainAccess(was)
			if inForce[was].TLS.Mode == TLSOff {
				access = PlainAll
			}
			switch {
			case in.TLS.Mode == TLSOff: // keep any entry, because it still applies to the currently deployed ingress
			case access == "" || s.Certificates.At(host).Issued.NotAfter.After(at):
				delete(plain, host)
			case addsAuthentication(inForce[was], in):
				plain[host] = PlainPublic
			default:
				plain[host] = access
			}
		}
	}
	return filterPlainHTTPAccess(plain, slices.Concat(sys.Ingresses(), wanted))
}

func addsAuthentication(old, next Ingress) bool {
	return slices.ContainsFunc(next.Paths, func(p IngressPath) bool {
		addsLogin := p.Auth != nil && !slices.ContainsFunc(old.Paths, func(o IngressPath) bool { return o.Auth != nil })
		return addsLogin || len(p.BasicAuth) > 0 && !slices.ContainsFunc(old.Paths, func(o IngressPath) bool { return maps.Equal(o.BasicAuth, p.BasicAuth) })
	})
}

// filterPlainHTTPAccess returns the entries of plain for the TLS hosts of the given ingresses, or nil if there are none.
func filterPlainHTTPAccess(plain map[string]PlainAccess, ingresses []Ingress) (kept map[string]PlainAccess) {
	for _, in := range ingresses {
		for _, host := range in.Hosts {
			if plain[host] == "" || in.TLS.Mode == TLSOff {
				continue
			}
			if kept == nil {
				kept = map[string]PlainAccess{}
			}
			kept[host] = plain[host]
		}
	}
	return kept
}

// endPlainHTTPAccess stops serving a host by plain HTTP once it has a certificate. The host never falls back to plain HTTP automatically.
func endPlainHTTPAccess(s *State, host string) {
	for _, sys := range s.Systems.Refs("") {
		if p := sys.ingressRecord(); p.Plain[host] != "" {
			p.Plain = maps.Clone(p.Plain)
			delete(p.Plain, host)
			p.Plain = filterPlainHTTPAccess(p.Plain, sys.AllIngresses())
			putIngressRecord(s, *sys, p)
		}
	}
}
