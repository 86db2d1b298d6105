package logship

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

const (
	dialTimeout         = 5 * time.Second
	maxCertificateBytes = 4 << 20
)

// refusal says that the node's configuration does not let a service name an address or a path.
type refusal struct {
	node       string
	permission rights.Permission
}

func (r *refusal) Error() string {
	return fmt.Sprintf("the node does not let services use %s (%s)", r.permission.Value, rights.Command(r.node, r.permission))
}

// dialer connects to a receiver, as far as the node allows that.
type dialer struct {
	logging.Settings
	node        string
	allowed     rights.Allowed
	isOfCluster func(netip.Addr) bool
}

func dial(ctx context.Context, cfg Config, order Order) (*connection, error) {
	settings, err := logging.Parse(order.Logging)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	d := dialer{settings, order.Origin.Node, cfg.Allowed(), cfg.IsOfCluster}
	secure, err := d.tlsConfig()
	if err != nil {
		return nil, err
	}
	var socket net.Conn
	switch settings.Transport {
	case logging.Unix:
		socket, err = d.dialUnix(ctx)
	case logging.UDP:
		socket, err = (&net.Dialer{Control: d.checkAddress}).DialContext(ctx, "udp", d.Address)
	case logging.TCP, logging.TLS:
		socket, err = (&net.Dialer{Control: d.checkAddress}).DialContext(ctx, "tcp", d.Address)
	}
	if err != nil {
		return nil, withoutAddress(err)
	}
	conn := socket
	if settings.Transport == logging.TLS {
		client := tls.Client(socket, secure)
		if err := client.HandshakeContext(ctx); err != nil {
			socket.Close()
			return nil, fmt.Errorf("TLS handshake: %w", err)
		}
		conn = client
	}
	return newConnection(conn, socket, logging.NewEncoder(settings, order.Origin, os.Getpid()))
}

// withoutAddress leaves out what the message names already.
func withoutAddress(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// checkAddress looks at the address that a name has resolved to, because the author of a model may control the name.
func (d dialer) checkAddress(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	if logging.IsSyslogPort(address) || d.allowed.AllowsUpstream(d.Address) || !d.isInternal(to.Addr().Unmap().WithZone("")) {
		return nil
	}
	return &refusal{d.node, rights.Permission{Kind: rights.KindUpstream, Value: d.Address}}
}

// isInternal reports whether the agent may reach more at an address than a service does.
func (d dialer) isInternal(ip netip.Addr) bool {
	if !ip.IsGlobalUnicast() || d.isOfCluster(ip) {
		return true
	}
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(own, func(a net.Addr) bool {
		network, err := netip.ParsePrefix(a.String())
		return err == nil && network.Addr() == ip
	})
}

func (d dialer) dialUnix(ctx context.Context) (net.Conn, error) {
	path := d.Address
	if !logging.IsPublicSocket(path) {
		f, err := d.pin(path, isNeverPublic)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		path = pathOf(f)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unixgram", path)
	if errors.Is(err, unix.EPROTOTYPE) && d.Format != logging.Journal {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return conn, err
}

// pin returns a handle on an allowed path. It checks where the handle leads, because a service may put links into an allowed directory.
func (d dialer) pin(path string, isPublic func(string) bool) (*os.File, error) {
	refuse := func(path string) error {
		return &refusal{d.node, rights.Permission{Kind: rights.KindPath, Value: path}}
	}
	if !isPublic(path) && !logging.AllowsPath(d.allowed, path) {
		return nil, refuse(path)
	}
	f, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	target, err := os.Readlink(pathOf(f))
	if err == nil && !isPublic(target) && !logging.AllowsPath(withRealPaths(d.allowed), target) {
		err = refuse(target)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// withRealPaths adds the targets of allowed paths that lead through links, as /var/run does.
func withRealPaths(allowed rights.Allowed) rights.Allowed {
	allowed.Paths = slices.Concat(allowed.Paths, allowed.Owners)
	for _, path := range allowed.Paths {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
			allowed.Paths = append(allowed.Paths, filepath.Join(dir, filepath.Base(path)))
		}
	}
	return allowed
}

func pathOf(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

func (d dialer) readFile(path string, isPublic func(string) bool) ([]byte, error) {
	handle, err := d.pin(path, isPublic)
	if err != nil {
		return nil, err
	}
	defer handle.Close()
	if info, err := handle.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(pathOf(handle))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, errors.Unwrap(err))
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxCertificateBytes))
}

// tlsConfig reads the certificates for each connection, so that renewed ones take effect.
func (d dialer) tlsConfig() (*tls.Config, error) {
	host, _, _ := net.SplitHostPort(d.Address)
	cfg := &tls.Config{ServerName: host, InsecureSkipVerify: d.SkipVerify, MinVersion: tls.VersionTLS12} //nolint:gosec // the model has asked for it
	if d.CAFile != "" {
		text, err := d.readFile(d.CAFile, logging.IsPublicAuthority)
		if err != nil {
			return nil, err
		}
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s has no certificate in PEM form", d.CAFile)
		}
	}
	if d.KeyFile != "" {
		pair, err := d.readKeyPair()
		if err != nil {
			return nil, err
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}

func (d dialer) readKeyPair() (tls.Certificate, error) {
	cert, err := d.readFile(d.CertFile, isNeverPublic)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := d.readFile(d.KeyFile, isNeverPublic)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func isNeverPublic(string) bool { return false }
