package https

import (
	"net"
	"net/netip"
	"sync"
)

// ipv6ClientPrefixBits is the size of the IPv6 network that counts as one client, because one machine can use all its addresses.
const ipv6ClientPrefixBits = 64

type perClientLimitListener struct {
	net.Listener
	limit int

	mu   sync.Mutex
	open map[netip.Prefix]int
}

func limitConnectionsPerClient(l net.Listener, limit int) *perClientLimitListener {
	return &perClientLimitListener{Listener: l, limit: limit, open: map[netip.Prefix]int{}}
}

func clientNetwork(remote string) netip.Prefix {
	from, _ := netip.ParseAddrPort(remote) // all peers without an IP address count as one client
	ip := from.Addr().Unmap()
	return netip.PrefixFrom(ip, min(ip.BitLen(), ipv6ClientPrefixBits)).Masked()
}

func (l *perClientLimitListener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		client := clientNetwork(accepted.RemoteAddr().String())
		c := &countedConn{accepted, sync.OnceFunc(func() { l.addOpenConns(client, -1) })}
		if l.addOpenConns(client, 1) <= l.limit {
			return c, nil
		}
		_ = c.Close()
	}
}

func (l *perClientLimitListener) addOpenConns(client netip.Prefix, more int) int {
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
