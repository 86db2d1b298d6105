package mesh

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"time"
)

// reachError says why Join or Call got no connection to an address, and what a person can try.
type reachError struct {
	reason, hint string
	err          error // the underlying error
}

func (e *reachError) Error() string { return e.reason }
func (e *reachError) Unwrap() error { return e.err }

// Hint returns what a person can try after an error of Join or Call; "" if the cause is not known.
func Hint(err error) string { return strings.Join(unique(hints(err)), " ") }

// hints returns a hint for each address that was tried.
func hints(err error) (list []string) {
	switch e := err.(type) { //nolint:errorlint // errors.As would find only the first
	case *reachError:
		return []string{e.hint}
	case interface{ Unwrap() error }:
		return hints(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			list = append(list, hints(part)...)
		}
	}
	return list
}

// diagnosed runs a handshake with an address, and explains its failure. QUIC's socket is not connected, so the kernel
// tells it of no ICMP errors. A connected socket that has sent one byte collects them meanwhile.
func diagnosed(ctx context.Context, to netip.AddrPort, handshake func() error) error {
	dialer := net.Dialer{Control: reportUnreachable}
	witness, err := dialer.DialContext(ctx, "udp", to.String())
	if err != nil {
		return explainReach(to.String(), err, time.Now())
	}
	defer witness.Close()
	_, seen := witness.Write([]byte{0}) // neither QUIC nor gossip: a node drops it
	if err = handshake(); timedOut(err) {
		if seen == nil {
			_, seen = witness.Write([]byte{0}) // fails with the error that has arrived
		}
		err = errors.Join(err, seen)
	}
	return explainReach(to.String(), err, time.Now())
}

// explainReach returns a *reachError for a failure to reach HOST:PORT if its cause is known, and otherwise err.
func explainReach(addr string, err error, now time.Time) error {
	host, port, _ := net.SplitHostPort(addr)
	target := fmt.Sprintf("UDP port %s of %s", port, host)
	e := &reachError{err: err}
	var dns *net.DNSError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &dns):
		e.reason = fmt.Sprintf("%s cannot be found: the name does not resolve (%s)", target, dns.Err)
		e.hint = "Check the name, DNS and /etc/hosts, or give the node's IP address."
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		e.reason = fmt.Sprintf("%s answers, but its certificate is valid from %s to %s, and this machine's clock shows %s", target,
			invalid.Cert.NotBefore.UTC().Format(time.RFC3339), invalid.Cert.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		e.hint = "Compare date -u on both machines, and correct the clock that is wrong: timedatectl set-ntp true. If both clocks are right, try another node."
	case errors.Is(err, syscall.ECONNREFUSED):
		e.reason = target + " is closed: the packets are refused"
		e.hint = "Check that the agent runs on that machine, that its --bind has this address and port, and that no firewall rejects UDP."
	case errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
		e.reason = "there is no route to " + target
		e.hint = "Check the address and this machine's network: ip route get " + host + ". Both machines need IPv4, or both IPv6."
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.EACCES):
		e.reason = "the network reports no route to " + target
		e.hint = "Check the address, that the machine is on, and that no firewall rejects UDP port " + port + "."
	case errors.Is(err, syscall.EPERM):
		e.reason = "this machine's firewall blocks packets to " + target
		e.hint = "Allow outgoing UDP to port " + port + "."
	case timedOut(err):
		e.reason = "no answer from " + target
		e.hint = "Open UDP port " + port + " (not TCP) in the firewalls and security groups between the machines. Check the address, and that the agent runs on that machine."
	default:
		return err
	}
	return e
}
