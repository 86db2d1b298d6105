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
)

// dns.Server is of no use here: it starts a goroutine for each datagram, and does not tell where one has arrived.

const (
	maxConnections = 256 // of one listener
	idleTimeout    = 10 * time.Second
	acceptPause    = 100 * time.Millisecond
)

// SystemAt returns the system whose questions arrive at a local address. With "", only full names are known.
type SystemAt func(local netip.Addr) string

// ServePacket answers on an IPv4 UDP socket until that is closed.
func (r *Resolver) ServePacket(conn net.PacketConn, systemAt SystemAt) error {
	socket := ipv4.NewPacketConn(conn)
	if err := socket.SetControlMessage(ipv4.FlagDst, true); err != nil {
		return fmt.Errorf("ask for the destinations of DNS queries: %w", err)
	}
	for buf := make([]byte, maxDatagram); ; {
		n, arrival, client, err := socket.ReadFrom(buf)
		if err != nil {
			return err
		}
		if arrival == nil {
			continue
		}
		local, _ := netip.AddrFromSlice(arrival.Dst)
		r.handle(systemAt(local.Unmap()), "udp", buf[:n], func(reply []byte) {
			_, _ = socket.WriteTo(reply, &ipv4.ControlMessage{Src: arrival.Dst}, client) // the client asks again
		})
	}
}

// Serve answers on a TCP listener until that is closed.
func (r *Resolver) Serve(l net.Listener, systemAt SystemAt) error {
	for l = netutil.LimitListener(l, maxConnections); ; {
		switch conn, err := l.Accept(); {
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // out of descriptors
			time.Sleep(acceptPause)
		default:
			local, _ := netip.ParseAddrPort(conn.LocalAddr().String())
			go r.serveConn(&dns.Conn{Conn: conn}, systemAt(local.Addr().Unmap()))
		}
	}
}

func (r *Resolver) serveConn(conn *dns.Conn, system string) {
	defer conn.Close()
	buf, replies := make([]byte, maxDatagram), make(chan []byte, 1)
	for conn.SetReadDeadline(time.Now().Add(idleTimeout)) == nil {
		n, err := conn.Read(buf)
		if err != nil || !r.handle(system, "tcp", buf[:n], func(reply []byte) { replies <- reply }) {
			return
		}
		_ = conn.SetWriteDeadline(time.Now().Add(idleTimeout)) // Write fails too
		if _, err := conn.Write(<-replies); err != nil {
			return
		}
	}
}
