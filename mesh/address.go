package mesh

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

// listenUDP opens the node's socket. It outwaits TryPort, so that a diagnosis cannot fail a node's start.
func listenUDP(bind string) (net.PacketConn, error) {
	for try := 0; ; try++ {
		if c, err := bindUDP(bind); !errors.Is(err, syscall.EADDRINUSE) || try > surveyTries {
			return c, err
		}
		time.Sleep(pathTestRetryInterval)
	}
}

// bindUDP opens a socket. A wildcard host, even 0.0.0.0, gives one for both IPv4 and IPv6.
func bindUDP(bind string) (net.PacketConn, error) {
	addr, err := net.ResolveUDPAddr("udp", bind)
	if err != nil {
		return nil, fmt.Errorf("bind address %q: %w", bind, err)
	}
	c, err := net.ListenUDP("udp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("bind %q: another program uses this UDP port: %w", bind, err)
	}
	if err != nil {
		return nil, fmt.Errorf("bind %q: %w", bind, err)
	}
	preferStableSource(c)
	return c, nil
}

// advertised returns the address to announce to other nodes: the operator's choice, else the bound address, else the
// machine's.
func advertised(cfg Config, local net.Addr) (string, error) {
	if cfg.Advertise != "" {
		return cfg.Advertise, checkAddr(cfg.Advertise)
	}
	u, ok := local.(*net.UDPAddr)
	if !ok {
		return "", fmt.Errorf("cannot determine the address at which other nodes reach this node: the agent listens on %v, which is not a UDP address", local)
	}
	port := strconv.Itoa(u.Port)
	switch {
	case !u.IP.IsUnspecified():
		return net.JoinHostPort(u.IP.String(), port), nil
	case cfg.Host != nil:
		return net.JoinHostPort(cfg.Host(), port), nil
	}
	all, err := hostaddr.List(netip.Addr{})
	return net.JoinHostPort(hostaddr.Choice{}.Next(all, 0, false).IP.String(), port), err
}
