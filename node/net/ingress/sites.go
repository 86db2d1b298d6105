package ingress

import (
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

type siteIndex struct {
	all             []routing.Site
	byHost          map[string]*site
	behindBalancers []*site
	approving       *site // the site with ApproveHosts, if any
}

type site struct {
	routing.Site
	rules            []*pathRule // longest prefix first
	hasRedirectRules bool
}

// pathRule is a routing.Path, preprocessed for matching requests.
type pathRule struct {
	routing.Path
	escaped   string   // the prefix, percent-encoded as browsers send it; empty for the root
	segments  []string // the prefix's decoded segments
	loose     []string
	redirects []redirectRule

	mu     sync.Mutex
	credit []int // each backend's counter for weighted round-robin
}

func indexSites(all []routing.Site) *siteIndex {
	index := &siteIndex{all: all, byHost: map[string]*site{}}
	for _, given := range all {
		s := &site{Site: given}
		for _, p := range given.Paths {
			s.rules = append(s.rules, newPathRule(p))
			s.hasRedirectRules = s.hasRedirectRules || len(p.RedirectRules) > 0
		}
		for _, host := range s.Hosts {
			index.byHost[host] = s
		}
		if s.ApproveHosts != "" {
			index.approving = s
		}
		if len(s.TrustedProxies) > 0 && len(s.Hosts) > 0 {
			index.behindBalancers = append(index.behindBalancers, s)
		}
	}
	return index
}

func newPathRule(p routing.Path) *pathRule {
	prefix := unescapeLeniently(strings.TrimSuffix(p.Prefix, "/"))
	r := &pathRule{Path: p, escaped: (&url.URL{Path: prefix}).EscapedPath(), segments: strings.Split(prefix, "/")[1:], credit: make([]int, len(p.Backends))}
	r.redirects = compileRedirectRules(p.RedirectRules)
	r.loose, _ = lenientPathSegments(prefix)
	return r
}

// find returns the site for a canonical host name, and the site's host (possibly a wildcard) that matched.
func (s *siteIndex) find(host string) (*site, string) {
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

func (s *siteIndex) acceptsProxyProtocol(from connOrigin) bool {
	return slices.ContainsFunc(s.behindBalancers, func(s *site) bool {
		return s.ProxyProtocol && prefixesContain(s.TrustedProxies, from.sender().SeenBy(s.System, from.peer))
	})
}

func canonicalHost(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// nextBackend picks a backend service by weighted round-robin. It skips services that are stopped or have failed.
func (r *pathRule) nextBackend(dialer routing.Dialer) routing.Target {
	if len(r.Backends) == 1 {
		return r.Backends[0].Target
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	best, total := 0, 0
	for i, b := range r.Backends {
		if isServiceStopped(dialer, b.Target) {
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

func isServiceStopped(dialer routing.Dialer, t routing.Target) bool {
	route, _, _ := dialer.Route(t)
	return !route.Expected && len(route.Upstreams) == 0
}
