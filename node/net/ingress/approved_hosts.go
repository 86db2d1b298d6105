package ingress

import (
	"context"
	"crypto/tls"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// approvedHosts lists the hosts that the cluster has given to the site with ApproveHosts. The application's word alone serves no host, because
// only the cluster knows which hosts belong to other systems.
type approvedHosts struct {
	routing.ApprovedHosts
	replaced chan struct{} // closed when a newer list is in use
}

func (l *approvedHosts) has(to *site, host string) bool {
	_, found := slices.BinarySearch(l.Hosts, host)
	return found && to != nil && to.System == l.System
}

// SetApprovedHosts replaces the list of approved hosts. It wakes the visitors that wait for a host, so call it after SetCertificates.
func (s *Server) SetApprovedHosts(all routing.ApprovedHosts) {
	if old := s.approved.Swap(&approvedHosts{all, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// approvedSite returns the site that serves a host which no site names, or nil. It asks the application if necessary. At a first visit, it waits until
// the cluster lists the host, and with needsCertificate until the host has a certificate.
func (s *Server) approvedSite(ctx context.Context, sites *siteIndex, host string, from connOrigin, h http.Header, needsCertificate bool) *site {
	to := sites.approving
	if to == nil || !state.IsApprovable(host) {
		return nil
	}
	client := to.identifyClient(from, h)
	isReady := func() bool {
		// A trusted CDN may pass the CA's challenge by HTTPS, so its handshake cannot wait for the certificate.
		return s.approved.Load().has(to, host) && (!needsCertificate || client.viaTrustedProxy || isUnexpired(s.approvedCertificate(host)))
	}
	q := hostQuestion{site: to, host: host, client: clientAddressForQuota(client.address), isListed: s.approved.Load().has(to, host), isServed: isReady()}
	if holder := (quotaAccount{site: state.AnyHost, client: client.address}); !q.isServed { // the quota of requests does not count this visitor yet
		if !s.firstVisits.tryAcquire(holder) {
			return nil
		}
		defer s.firstVisits.release(holder)
	}
	v := s.approver.verdictOn(ctx, q)
	if v.answer == hostApproved && v.isRelayed && !q.isServed {
		s.awaitApprovedHost(ctx, isReady)
	}
	if v.answer == hostRefused || !s.approved.Load().has(to, host) {
		return nil
	}
	return to
}

func (s *Server) awaitApprovedHost(ctx context.Context, isReady func() bool) {
	ctx, cancel := context.WithTimeout(ctx, s.limits.firstVisit)
	defer cancel()
	for list := s.approved.Load(); !isReady() && ctx.Err() == nil && s.accepting.Err() == nil; list = s.approved.Load() {
		wait.Until(ctx, time.Time{}, list.replaced, s.accepting.Done())
	}
}

// approvedSiteForHello is approvedSite for a TLS handshake, whose deadline it extends by the time that it has waited.
func (s *Server) approvedSiteForHello(hello *tls.ClientHelloInfo, sites *siteIndex) *site {
	if sites.approving == nil {
		return nil
	}
	// For QUIC there is no clientConn. An unproven source address is good enough to share out the questions.
	from := connOrigin{peer: normalizedAddrPort(hello.Conn.RemoteAddr()).Addr(), sender: func() routing.Sender { return routing.SenderMachine }}
	if c, isTCP := hello.Conn.(*clientConn); isTCP {
		from = c.origin
		defer func() { _ = c.SetDeadline(time.Now().Add(s.limits.header)) }() // fails only on a closed connection
	}
	return s.approvedSite(hello.Context(), sites, canonicalHost(hello.ServerName), from, nil, true)
}

func (s *Server) approvedCertificate(host string) *tls.Certificate {
	return (*s.certificates.Load())[host]
}

func isUnexpired(c *tls.Certificate) bool { return c != nil && time.Now().Before(c.Leaf.NotAfter) }
