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

// unreachableError says why Join or Call could not connect to an address, and what the user can try.
type unreachableError struct {
	reason, hint string
	err          error // the underlying error
}

func (e *unreachableError) Error() string { return e.reason }
func (e *unreachableError) Unwrap() error { return e.err }

// Hint returns advice for the user after an error from Join or Call, or "" if the cause is unknown.
func Hint(err error) string { return strings.Join(unique(collectHints(err)), " ") }

func collectHints(err error) (list []string) {
	switch e := err.(type) { //nolint:errorlint // errors.As would find only the first
	case *unreachableError:
		return []string{e.hint}
	case interface{ Unwrap() error }:
		return collectHints(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			list = append(list, collectHints(part)...)
		}
	}
	return list
}

// handshakeWithDiagnosis runs a handshake with an address, and explains any failure. QUIC's socket is not connected, so the kernel reports no ICMP
// errors to it. A second, connected socket sends one byte and collects those errors meanwhile.
func handshakeWithDiagnosis(ctx context.Context, to netip.AddrPort, handshake func() error) error {
	dialer := net.Dialer{Control: enableICMPErrors}
	witness, err := dialer.DialContext(ctx, "udp", to.String())
	if err != nil {
		return explainUnreachable(to.String(), err, time.Now())
	}
	defer witness.Close()
	_, seen := witness.Write([]byte{0}) // this byte is neither QUIC nor gossip, so the receiving node ignores it
	if err = handshake(); timedOut(err) {
		if seen == nil {
			_, seen = witness.Write([]byte{0}) // this write returns any ICMP error that has arrived
		}
		err = errors.Join(err, seen)
	}
	return explainUnreachable(to.String(), err, time.Now())
}

// explainUnreachable returns a *unreachableError for a failure to reach HOST:PORT if its cause is known, and otherwise err.
func explainUnreachable(addr string, err error, now time.Time) error {
	host, port, _ := net.SplitHostPort(addr)
	target := fmt.Sprintf("UDP port %s of %s", port, host)
	e := &unreachableError{err: err}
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
