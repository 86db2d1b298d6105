package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

// A cloned machine has the key of the original. Two such nodes would take over each other's links, votes and leases. So
// a node that starts at a new address first checks whether its key still answers at the old one.

const (
	addressFile = "address"       // this node's HOST:PORT at its last start
	twinTimeout = 2 * time.Second // for an answer from the old address; delays the start of a moved machine
)

// TwinError means that another process answers with this node's key.
type TwinError struct{ Here, There string } // addresses

func (e *TwinError) Error() string {
	return fmt.Sprintf("another machine, at %s, already runs with the identity of this node (this machine is at %s): one of the two machines is a copy of the other", e.There, e.Here)
}

// unlikeItself returns a *TwinError if this node still answers at the address that it had at its last start.
func (m *Mesh) unlikeItself(ctx context.Context) error {
	here, err := advertised(m.cfg, m.udp.LocalAddr())
	if err != nil {
		return err
	}
	path := filepath.Join(m.cfg.Dir, addressFile)
	old, err := readFile(path, addrTextLimit)
	there := strings.TrimSpace(string(old))
	host, _, _ := net.SplitHostPort(here)
	inherited := m.cfg.Advertise == "" && hostaddr.Missing(host) // a clone may still be waiting for the original's address
	if err == nil && there == here && !inherited {
		return nil
	}
	if err == nil && checkAddr(there) == nil {
		if number, err := m.callSelf(ctx, there); err == nil && number != m.boot {
			return &TwinError{here, there}
		}
	}
	return m.noteAddress(here)
}

// noteAddress stores the address at which a later copy of this machine will look for it.
func (m *Mesh) noteAddress(addr string) error {
	return durable.WriteFile(filepath.Join(m.cfg.Dir, addressFile), []byte(addr+"\n"), 0o600)
}

// callSelf returns the boot number of the process that answers at an address with this node's key.
func (m *Mesh) callSelf(ctx context.Context, addr string) (boot, error) {
	ctx, cancel := context.WithTimeout(ctx, twinTimeout)
	defer cancel()
	ips, err := resolve(ctx, addr)
	for _, ip := range ips {
		var number boot
		if number, err = m.callSelfAt(ctx, ip); err == nil {
			return number, nil
		}
	}
	return boot{}, err
}

func (m *Mesh) callSelfAt(ctx context.Context, to netip.AddrPort) (number boot, err error) {
	v, err := m.dialSelf(ctx, to)
	if err != nil {
		return number, err
	}
	defer func() { _ = v.CloseWithError(connBye, "") }()
	in, err := v.AcceptUniStream(ctx)
	if err != nil {
		return number, err
	}
	deadline, _ := ctx.Deadline()
	_ = in.SetReadDeadline(deadline)
	data, err := io.ReadAll(io.LimitReader(in, helloLimit+1))
	if err != nil {
		return number, err
	}
	return parseHello(data)
}

func (m *Mesh) dialSelf(ctx context.Context, to netip.AddrPort) (*quic.Conn, error) {
	return m.tr.Dial(ctx, net.UDPAddrFromAddrPort(to), &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{alpnSelf}, ServerName: "node.isonomia",
		InsecureSkipVerify:   true, // isSelf decides
		VerifyConnection:     m.isSelf,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.certs.get() },
	}, quicConfig(control))
}

// isSelf accepts this node's own key only.
func (m *Mesh) isSelf(cs tls.ConnectionState) error {
	pub, err := peerKey(cs.PeerCertificates)
	if err == nil && NodeID(pub) != m.id.ID {
		err = errors.New("another node answers at that address")
	}
	return err
}

// serveSelf answers a copy of this node.
func (m *Mesh) serveSelf(ctx context.Context, qc *quic.Conn) {
	ctx, cancel := context.WithTimeout(ctx, twinTimeout)
	defer cancel()
	m.log.Warn("refused another machine that has this node's key: a copy of this node was started", "address", qc.RemoteAddr())
	if m.cfg.OnCopy != nil {
		m.cfg.OnCopy(qc.RemoteAddr().String())
	}
	if out, err := qc.OpenUniStreamSync(ctx); err == nil {
		_, _ = out.Write(m.boot.hello())
		_ = out.Close()
	}
	select { // the clone closes the connection
	case <-qc.Context().Done():
	case <-ctx.Done():
		_ = qc.CloseWithError(connBye, "")
	}
}
