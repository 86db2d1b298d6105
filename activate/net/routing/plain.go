package routing

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// KeepPlain keeps serving plain HTTP for the hosts that previous served that way, until secure reports that HTTPS works on this node. State shows
// only that the cluster has a certificate, not that this node has its key and the HTTPS port.
func KeepPlain(sites, previous []Site, secure func(host string) bool) {
	type owned struct{ system, host string }
	plain := map[owned]bool{}
	for _, site := range previous {
		for _, host := range site.Hosts {
			plain[owned{site.System, host}] = site.servingHost(host).Plain
		}
	}
	for i := range sites {
		site := &sites[i]
		for _, host := range site.Hosts {
			if plain[owned{site.System, host}] && !site.servingHost(host).Plain && !secure(host) {
				site.allowPlainHTTP(host, state.PlainPublic) // password-protected paths are excluded, because their passwords may be new and must not be sent in clear text
			}
		}
	}
}

func (s *Site) allowPlainHTTP(host string, access state.PlainAccess) {
	if access == "" || s.TLS == state.TLSOff {
		return
	}
	if s.Plain == nil {
		s.Plain = map[string]state.PlainAccess{}
	}
	s.Plain[host] = access
}

// LacksHTTPS reports whether the problems that a node has reported (its obstacles) include a failure to bind its HTTPS port.
func LacksHTTPS(obstacles []state.Obstacle) bool {
	return slices.ContainsFunc(obstacles, func(o state.Obstacle) bool { return o.Kind == state.ObstacleHTTPSPort })
}
