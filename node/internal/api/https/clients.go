package https

import (
	"net"
	"net/netip"
	"sync"
)

// ipv6Client is the prefix length of the addresses that one machine can choose from.
const ipv6Client = 64

// clientLimit is a listener that closes a new connection if its client has too many.
type clientLimit struct {
	net.Listener
	limit int

	mu   sync.Mutex
	open map[netip.Prefix]int
}

func limitClients(l net.Listener, limit int) *clientLimit {
	return &clientLimit{Listener: l, limit: limit, open: map[netip.Prefix]int{}}
}

func clientOf(remote string) netip.Prefix {
	from, _ := netip.ParseAddrPort(remote) // all without an IP address are one client
	ip := from.Addr().Unmap()
	return netip.PrefixFrom(ip, min(ip.BitLen(), ipv6Client)).Masked()
}

func (l *clientLimit) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		client := clientOf(accepted.RemoteAddr().String())
		c := &countedConn{accepted, sync.OnceFunc(func() { l.count(client, -1) })}
		if l.count(client, 1) <= l.limit {
			return c, nil
		}
		_ = c.Close()
	}
}

func (l *clientLimit) count(client netip.Prefix, more int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[client] += more; l.open[client] == 0 {
		delete(l.open, client)
	}
	return l.open[client]
}

type countedConn struct {
	net.Conn
	release func()
}

func (c *countedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
