package ingress

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// instanceID identifies a service instance in an affinity cookie. It is the same on all nodes, and for an instance that replaces this one in place.
// It is a hash and not an address, so a client can select only among the route's instances.
type instanceID uint64

const affinityCookieRadix = 36

func hashOf(parts ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return binary.BigEndian.Uint64(sum[:])
}

func instanceIDOf(node string, sibling routing.Sibling) instanceID {
	return instanceID(hashOf(node, max(0, sibling.Index())))
}

// affinityCookieName differs between services, so that the services behind different paths of a host do not overwrite each other's cookie.
func affinityCookieName(t routing.Target) string {
	return fmt.Sprintf("isonomia-%08x", uint32(hashOf(t.System, t.Service)))
}

// chooseBackend picks which of the rule's services gets the request. With session affinity, a client keeps the same service as long as it runs.
func (x *httpExchange) chooseBackend(r *pathRule, s *upstreamSelection) {
	dialer := x.server.balancer.dialer
	s.affinity, s.target, s.pinned = r.Affinity, routing.Target{}, 0
	switch r.Affinity {
	case state.AffinityCookie:
		s.target, s.pinned = backendByCookie(r.liveBackends(dialer), x.request)
	case state.AffinityAddress:
		s.target = backendByHash(r.liveBackends(dialer), hashOf(clientAddressForQuota(s.client)))
	}
	if s.target.Service == "" {
		s.target = r.nextBackend(dialer)
	}
	x.entry.Service = s.target.Service
}

func (r *pathRule) liveBackends(dialer routing.Dialer) []routing.Backend {
	return slices.DeleteFunc(slices.Clone(r.Backends), func(b routing.Backend) bool { return isServiceStopped(dialer, b.Target) })
}

func backendByCookie(backends []routing.Backend, r *http.Request) (routing.Target, instanceID) {
	for _, b := range backends {
		if cookie, err := r.Cookie(affinityCookieName(b.Target)); err == nil {
			id, _ := strconv.ParseUint(cookie.Value, affinityCookieRadix, 64) // a malformed cookie simply matches no instance
			return b.Target, instanceID(id)
		}
	}
	return routing.Target{}, 0
}

func backendByHash(backends []routing.Backend, hash uint64) routing.Target {
	var total, passed uint64
	for _, b := range backends {
		total += uint64(b.Weight)
	}
	for _, b := range backends {
		if passed += uint64(b.Weight); hash%total < passed {
			return b.Target
		}
	}
	return routing.Target{}
}

// affinityRank ranks an instance for a client with session affinity; the lowest is the best. With rendezvous hashing, only the clients of a removed
// instance move, each to a fixed instance. For a client without a cookie yet, it returns the argument otherwise.
func (s *upstreamSelection) affinityRank(u routing.Upstream, otherwise int) int {
	const toInt32 = 33
	switch id := instanceIDOf(u.Node, u.Sibling); {
	case s.affinity == state.AffinityAddress:
		return int(hashOf(clientAddressForQuota(s.client), id) >> toInt32)
	case s.pinned == id:
		return -1
	case s.pinned != 0:
		return int(hashOf(clientAddressForQuota(s.client), s.pinned, id) >> toInt32)
	}
	return otherwise
}

// setAffinityCookie sets the cookie only when the instance has changed, because caches do not store a response that sets a cookie.
func (x *httpExchange) setAffinityCookie(s *upstreamSelection) {
	if s.affinity != state.AffinityCookie {
		return
	}
	p := x.upstream.Load().pool
	id := instanceIDOf(p.node, p.sibling)
	if id == s.pinned {
		return
	}
	cookie := http.Cookie{Name: affinityCookieName(s.target), Value: strconv.FormatUint(uint64(id), affinityCookieRadix), Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if x.client.https { // SameSite=None is safe because the cookie grants no access, and needed because another site's page may poll this site
		cookie.Secure, cookie.SameSite = true, http.SameSiteNoneMode
	}
	x.cookies = append(x.cookies, cookie.String())
}
