package state

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// PlainAccess says what a host that has moved to HTTPS still serves by plain HTTP, until its first certificate is there.
// "" = nothing.
type PlainAccess string

// Values of PlainAccess.
const (
	PlainPublic PlainAccess = "public" // the paths that ask for no password
	PlainAll    PlainAccess = "all"    // the others too: they asked for the same passwords before
)

// PlainAccess returns what a host with TLS serves by plain HTTP.
func (sys System) PlainAccess(host string) PlainAccess { return sys.published().Plain[host] }

// Wildcard returns the wildcard that would stand for a host.
func Wildcard(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// plainHosts returns Published.Plain for a system that gets other ingresses at a time.
func plainHosts(s *State, sys System, wanted []Ingress, at time.Time) map[string]PlainAccess {
	plain, inForce := map[string]PlainAccess{}, map[string]Ingress{}
	maps.Copy(plain, sys.published().Plain)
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
			case in.TLS.Mode == TLSOff: // an entry still counts for the ingress in force
			case access == "" || s.Certificates.At(host).Issued.NotAfter.After(at):
				delete(plain, host)
			case addsPasswords(inForce[was], in):
				plain[host] = PlainPublic
			default:
				plain[host] = access
			}
		}
	}
	return plainAmong(plain, slices.Concat(sys.Ingresses(), wanted))
}

func addsPasswords(old, next Ingress) bool {
	return slices.ContainsFunc(next.Paths, func(p IngressPath) bool {
		addsLogin := p.Auth != nil && !slices.ContainsFunc(old.Paths, func(o IngressPath) bool { return o.Auth != nil })
		return addsLogin || len(p.BasicAuth) > 0 && !slices.ContainsFunc(old.Paths, func(o IngressPath) bool { return maps.Equal(o.BasicAuth, p.BasicAuth) })
	})
}

// plainAmong returns the entries for those hosts of some ingresses that have TLS; nil if there is none.
func plainAmong(plain map[string]PlainAccess, ingresses []Ingress) (kept map[string]PlainAccess) {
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

// endPlain is for a host that has got a certificate. It never returns to plain HTTP by itself.
func endPlain(s *State, host string) {
	for _, sys := range s.Systems.Refs("") {
		if p := sys.published(); p.Plain[host] != "" {
			p.Plain = maps.Clone(p.Plain)
			delete(p.Plain, host)
			p.Plain = plainAmong(p.Plain, sys.AllIngresses())
			putPublished(s, *sys, p)
		}
	}
}
