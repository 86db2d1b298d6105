package ingress

import (
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// sites is an index of what the node serves.
type sites struct {
	all             []routing.Site
	byHost          map[string]*site
	behindBalancers []*site
}

type site struct {
	routing.Site
	rules []*rule // the longest prefix first
}

// rule is a routing.Path, prepared for matching.
type rule struct {
	routing.Path
	escaped  string   // the prefix as browsers write it; "" for the root
	segments []string // decoded
	loose    []string

	mu     sync.Mutex
	credit []int // of each backend
}

func indexSites(all []routing.Site) *sites {
	index := &sites{all: all, byHost: map[string]*site{}}
	for _, given := range all {
		s := &site{Site: given}
		for _, p := range given.Paths {
			s.rules = append(s.rules, newRule(p))
		}
		for _, host := range s.Hosts {
			index.byHost[host] = s
		}
		if len(s.TrustedProxies) > 0 && len(s.Hosts) > 0 {
			index.behindBalancers = append(index.behindBalancers, s)
		}
	}
	return index
}

func newRule(p routing.Path) *rule {
	prefix := unescape(strings.TrimSuffix(p.Prefix, "/"))
	r := &rule{Path: p, escaped: (&url.URL{Path: prefix}).EscapedPath(), segments: strings.Split(prefix, "/")[1:], credit: make([]int, len(p.Backends))}
	r.loose, _ = looseSegments(prefix)
	return r
}

// find returns the site of a canonical host, and which of its hosts matches.
func (s *sites) find(host string) (*site, string) {
	if found := s.byHost[host]; found != nil {
		return found, host
	}
	if label, parent, _ := strings.Cut(host, "."); label != "" && strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") == "" {
		if found := s.byHost["*."+parent]; found != nil {
			return found, "*." + parent
		}
	}
	return nil, ""
}

func (s *sites) takesProxyHeader(from origin) bool {
	return slices.ContainsFunc(s.behindBalancers, func(s *site) bool {
		return s.ProxyProtocol && contains(s.TrustedProxies, from.sender().SeenBy(s.System, from.peer))
	})
}

func canonicalHost(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// nextBackend takes the backends in turn, each as often as its weight says. It leaves out those that are stopped or have failed.
func (r *rule) nextBackend(dialer routing.Dialer) routing.Target {
	if len(r.Backends) == 1 {
		return r.Backends[0].Target
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	best, total := 0, 0
	for i, b := range r.Backends {
		if isStopped(dialer, b.Target) {
			continue
		}
		if r.credit[i] += b.Weight; total == 0 || r.credit[i] > r.credit[best] {
			best = i
		}
		total += b.Weight
	}
	r.credit[best] -= total
	return r.Backends[best].Target
}

func isStopped(dialer routing.Dialer, t routing.Target) bool {
	route, _, _ := dialer.Route(t)
	return !route.Expected && len(route.Upstreams) == 0
}
