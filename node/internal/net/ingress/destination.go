package ingress

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// destination is a server, and how to speak to it. Requests share connections only if all of it is equal.
type destination struct {
	target  routing.Target
	number  uint16 // the port, if that of target is routing.AnyPort
	outside string // HOST:PORT, in place of target
	h2c     bool
	https   bool
	tls     state.UpstreamTLS
}

func (b *balancer) route(d destination) (route routing.Route, known bool, changed <-chan struct{}) {
	if d.outside != "" {
		return routing.Route{Upstreams: []routing.Upstream{{Address: d.outside}}}, true, nil
	}
	return b.dialer.Route(d.target)
}

func (b *balancer) open(ctx context.Context, d destination, u routing.Upstream) (c net.Conn, err error) {
	host := d.target.Service
	if d.outside == "" {
		u.Number = d.number
		c, err = b.dialer.DialUpstream(ctx, d.target, u)
	} else {
		host, _, _ = net.SplitHostPort(d.outside) // the parser has joined them
		dialer := net.Dialer{Control: func(_, address string, _ syscall.RawConn) error { return checkResolved(host, address) }}
		c, err = dialer.DialContext(ctx, "tcp", d.outside)
	}
	if err != nil || !d.https {
		return c, err
	}
	config := &tls.Config{ServerName: cmp.Or(d.tls.Name, host), InsecureSkipVerify: d.tls.Unverified, NextProtos: []string{"http/1.1"}}
	if d.tls.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(d.tls.CA)) // an empty pool trusts nobody
	}
	secure := tls.Client(c, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return secure, nil
}

// checkResolved keeps a name from leading to the machine's loopback services, or to the credentials of its cloud. The admin has
// allowed the name, but somebody else may own its records.
func checkResolved(host, address string) error {
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	at, _ := netip.ParseAddrPort(address)
	if a := at.Addr().Unmap(); a.IsGlobalUnicast() || host == "localhost" && a.IsLoopback() {
		return nil
	}
	return fmt.Errorf("%s resolves to %s: if that is intended, write that address as the upstream", host, at.Addr())
}

// isMismatch reports whether a handshake has failed for a reason that waiting does not mend.
func isMismatch(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return untrusted || noTLS || ok && op.Op == "remote error" // an alert has no exported type
}

// countHop marks a request that leaves the system, as in RFC 8586. It is false for one that goes round in circles.
func countHop(h http.Header) bool {
	const header, mark, maxHops = "Cdn-Loop", "isonomia", 4
	h.Add(header, mark)
	return strings.Count(strings.Join(h[header], ","), mark) <= maxHops
}
