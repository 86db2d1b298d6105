package serving

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// LoopAdvice is the message, printed after the URL, for a host whose clients are caught in a redirect loop.
const LoopAdvice = "redirects to itself for ever. If a CDN asks the nodes by plain HTTP, have it use HTTPS (at Cloudflare: Full), or list it in trusted_proxies"

// Detours returns the URL of each host name whose clients pass through something outside the cluster, such as a CDN. It omits on-demand services,
// which a probe would keep awake.
func Detours(s *state.State) map[string]string {
	urls := map[string]string{}
	for system, sys := range s.Systems.Refs("") {
		sleeps := func(b state.IngressBackend) bool {
			return slices.ContainsFunc(s.ServiceInstances(system, b.Service), func(r state.Instance) bool { return r.OnDemand != nil })
		}
		for _, in := range sys.Ingresses() {
			for _, host := range in.Hosts {
				switch {
				case !s.Arrivals.At(host).Elsewhere || strings.ContainsAny(host, "*:") || slices.ContainsFunc(in.Backends(), sleeps):
				case HostOf(*sys, in, host).Plain:
					urls[host] = "http://" + host
				default:
					urls[host] = "https://" + host
				}
			}
		}
	}
	return urls
}
