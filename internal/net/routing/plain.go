package routing

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// KeepPlain lets the hosts that a node served by plain HTTP stay so until secure says that HTTPS works there. State knows only when
// the cluster has a certificate, not when this node has its key and its port.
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
				site.setPlain(host, state.PlainPublic) // the passwords may be new
			}
		}
	}
}

func (s *Site) setPlain(host string, access state.PlainAccess) {
	if access == "" || s.TLS == state.TLSOff {
		return
	}
	if s.Plain == nil {
		s.Plain = map[string]state.PlainAccess{}
	}
	s.Plain[host] = access
}

// LacksHTTPS reports whether the port for HTTPS is among a node's obstacles.
func LacksHTTPS(obstacles []state.Obstacle) bool {
	return slices.ContainsFunc(obstacles, func(o state.Obstacle) bool { return o.Kind == state.ObstacleHTTPSPort })
}
