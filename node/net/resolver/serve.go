package resolver

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/netutil"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// This file does not use dns.Server, which starts a goroutine for each datagram and does not report the datagram's destination address.

const (
	maxConnections   = 256 // concurrent TCP connections per listener
	idleTimeout      = 10 * time.Second
	acceptRetryPause = 100 * time.Millisecond
)

// SystemAt returns the system whose DNS queries arrive at a local address. If it returns "", only fully qualified service names resolve.
type SystemAt func(local netip.Addr) string

func (systemAt SystemAt) clientAt(network string, local netip.Addr, sender net.Addr) client {
	source, _ := netip.ParseAddrPort(sender.String())
	caller, _ := routing.CallerAt(source.Addr())
	return client{system: systemAt(local.Unmap()), container: caller.Container, network: network, internal: !routing.ForwardsQueries(local.Unmap())}
}

// ServePacket answers queries on an IPv4 UDP socket until the socket is closed.
func (r *Resolver) ServePacket(conn net.PacketConn, systemAt SystemAt) error {
	socket := ipv4.NewPacketConn(conn)
	if err := socket.SetControlMessage(ipv4.FlagDst, true); err != nil {
		return fmt.Errorf("ask for the destinations of DNS queries: %w", err)
	}
	for buf := make([]byte, maxDatagramBytes); ; {
		n, arrival, sender, err := socket.ReadFrom(buf)
		if err != nil {
			return err
		}
		if arrival == nil {
			continue
		}
		local, _ := netip.AddrFromSlice(arrival.Dst)
		r.handleQuery(systemAt.clientAt("udp", local, sender), buf[:n], func(reply []byte) {
			_, _ = socket.WriteTo(reply, &ipv4.ControlMessage{Src: arrival.Dst}, sender) // if the reply is lost, the client retries
		})
	}
}

// Serve answers queries on a TCP listener until the listener is closed.
func (r *Resolver) Serve(l net.Listener, systemAt SystemAt) error {
	for l = netutil.LimitListener(l, maxConnections); ; {
		switch conn, err := l.Accept(); {
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // probably out of file descriptors
			time.Sleep(acceptRetryPause)
		default:
			local, _ := netip.ParseAddrPort(conn.LocalAddr().String())
			go r.serveConn(&dns.Conn{Conn: conn}, systemAt.clientAt("tcp", local.Addr(), conn.RemoteAddr()))
		}
	}
}

func (r *Resolver) serveConn(conn *dns.Conn, from client) {
	defer conn.Close()
	buf, replies := make([]byte, maxDatagramBytes), make(chan []byte, 1)
	for conn.SetReadDeadline(time.Now().Add(idleTimeout)) == nil {
		n, err := conn.Read(buf)
		if err != nil || !r.handleQuery(from, buf[:n], func(reply []byte) { replies <- reply }) {
			return
		}
		_ = conn.SetWriteDeadline(time.Now().Add(idleTimeout)) // if this fails, Write fails too
		if _, err := conn.Write(<-replies); err != nil {
			return
		}
	}
}
