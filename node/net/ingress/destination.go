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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// upstreamDestination identifies an upstream service or server, and the protocol to use. Requests share connections only if their destinations are equal.
type upstreamDestination struct {
	target  routing.Target
	number  uint16 // the port number, used if target.Port is routing.AnyPort
	outside string // HOST:PORT of a server outside the cluster, used instead of target
	h2c     bool
	https   bool
	tls     state.UpstreamTLS
}

func (b *balancer) route(d upstreamDestination) (route routing.Route, known bool, changed <-chan struct{}) {
	if d.outside != "" {
		return routing.Route{Upstreams: []routing.Upstream{{Address: d.outside}}}, true, nil
	}
	return b.dialer.Route(d.target)
}

func (b *balancer) dialDestination(ctx context.Context, d upstreamDestination, u routing.Upstream) (c net.Conn, err error) {
	host := d.target.Service
	if d.outside == "" {
		u.Number = d.number
		c, err = b.dialer.DialUpstream(ctx, d.target, u)
	} else {
		host, _, _ = net.SplitHostPort(d.outside) // cannot fail: the configuration parser built this HOST:PORT
		dialer := net.Dialer{Control: func(_, address string, _ syscall.RawConn) error { return checkResolvedAddress(host, address) }}
		c, err = dialer.DialContext(ctx, "tcp", d.outside)
	}
	if err != nil || !d.https {
		return c, err
	}
	config := &tls.Config{ServerName: cmp.Or(d.tls.Name, host), InsecureSkipVerify: d.tls.Unverified, NextProtos: []string{"http/1.1"}}
	if d.tls.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(d.tls.CA)) // if parsing fails, the pool is empty and trusts no server
	}
	secure := tls.Client(c, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return secure, nil
}

// checkResolvedAddress stops an upstream's DNS name from pointing at this machine's loopback services or its cloud metadata service. The
// administrator has allowed the name, but somebody else may control its records.
func checkResolvedAddress(host, address string) error {
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	at, _ := netip.ParseAddrPort(address)
	if a := at.Addr().Unmap(); a.IsGlobalUnicast() || host == "localhost" && a.IsLoopback() {
		return nil
	}
	return fmt.Errorf("%s resolves to %s: if that is intended, write that address as the upstream", host, at.Addr())
}

func isPermanentTLSError(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return untrusted || noTLS || ok && op.Op == "remote error" // a TLS alert from the peer, which has no exported error type
}

// addCDNLoopHeader adds a CDN-Loop entry (RFC 8586) to a request for an outside server. It returns false if the request is looping.
func addCDNLoopHeader(h http.Header) bool {
	const header, mark, maxHops = "Cdn-Loop", "isonomia", 4
	h.Add(header, mark)
	return strings.Count(strings.Join(h[header], ","), mark) <= maxHops
}
