package ingress

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// instanceID names an instance in a cookie: the same on all nodes, and for its successors in the same place. It is never an
// address, so a visitor can choose only among the instances of the route.
type instanceID uint64

const cookieBase = 36

func hashOf(parts ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return binary.BigEndian.Uint64(sum[:])
}

func idOf(node string, sibling routing.Sibling) instanceID {
	return instanceID(hashOf(node, max(0, sibling.Index())))
}

// cookieName differs between services, so that the paths of a host do not overwrite each other's choice.
func cookieName(t routing.Target) string {
	return fmt.Sprintf("isonomia-%08x", uint32(hashOf(t.System, t.Service)))
}

// chooseBackend sets the service that a search is for. With affinity a visitor keeps that too, while it runs.
func (x *exchange) chooseBackend(r *rule, s *search) {
	dialer := x.server.balancer.dialer
	s.affinity, s.target, s.pinned = r.Affinity, routing.Target{}, 0
	switch r.Affinity {
	case state.AffinityCookie:
		s.target, s.pinned = backendByCookie(r.liveBackends(dialer), x.request)
	case state.AffinityAddress:
		s.target = backendByHash(r.liveBackends(dialer), hashOf(subscriber(s.client)))
	}
	if s.target.Service == "" {
		s.target = r.nextBackend(dialer)
	}
	x.entry.Service = s.target.Service
}

func (r *rule) liveBackends(dialer routing.Dialer) []routing.Backend {
	return slices.DeleteFunc(slices.Clone(r.Backends), func(b routing.Backend) bool { return isStopped(dialer, b.Target) })
}

func backendByCookie(backends []routing.Backend, r *http.Request) (routing.Target, instanceID) {
	for _, b := range backends {
		if cookie, err := r.Cookie(cookieName(b.Target)); err == nil {
			id, _ := strconv.ParseUint(cookie.Value, cookieBase, 64) // a damaged one names no instance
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

// preference orders instances for a visitor with affinity; the lowest is the best. Rendezvous hashing moves only the visitors of an
// instance that goes, and all their requests to the same one. A new visitor with cookies goes by otherwise.
func (s *search) preference(u routing.Upstream, otherwise int) int {
	const toInt32 = 33
	switch id := idOf(u.Node, u.Sibling); {
	case s.affinity == state.AffinityAddress:
		return int(hashOf(subscriber(s.client), id) >> toInt32)
	case s.pinned == id:
		return -1
	case s.pinned != 0:
		return int(hashOf(subscriber(s.client), s.pinned, id) >> toInt32)
	}
	return otherwise
}

// rememberInstance sets the cookie only when it changes, since caches do not store a response that has one.
func (x *exchange) rememberInstance(s *search) {
	if s.affinity != state.AffinityCookie {
		return
	}
	p := x.upstream.Load().pool
	id := idOf(p.node, p.sibling)
	if id == s.pinned {
		return
	}
	cookie := http.Cookie{Name: cookieName(s.target), Value: strconv.FormatUint(uint64(id), cookieBase), Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if x.client.https { // it grants nothing, and a page of another site may poll this one
		cookie.Secure, cookie.SameSite = true, http.SameSiteNoneMode
	}
	x.cookies = append(x.cookies, cookie.String())
}
