package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// A container with name servers of its own still asks the gateway. The node's resolver answers for the services, and the gateway asks the container's
// servers for the rest. It does so from the container's namespace, so a server may be another container or 127.0.0.1, and all rules apply.

const (
	nameServerTimeout = 2 * time.Second // two servers fit into the 5 s that clients usually wait
	maxOpenQueries    = 16              // for each socket of a client

	dnsHeaderBytes, dnsCodeOffset, dnsCodeMask = 12, 3, 0xf
	dnsServerFailure, dnsRefused               = 2, 5
)

var gatewayNameServer = netip.AddrPortFrom(routing.GatewayAddress, dnsPort)

// dnsConn reads and writes whole DNS messages.
type dnsConn struct {
	net.Conn
	datagrams bool
}

func (c dnsConn) receive() ([]byte, error) {
	buf := datagramBufferPool.Get().(*[maxDatagramBytes]byte)
	defer datagramBufferPool.Put(buf)
	var n int
	var err error
	if c.datagrams {
		n, err = c.Read(buf[:])
	} else if _, err = io.ReadFull(c, buf[:2]); err == nil {
		n, err = io.ReadFull(c, buf[:binary.BigEndian.Uint16(buf[:])])
	}
	return slices.Clone(buf[:n]), err
}

func (c dnsConn) send(message []byte) error {
	if !c.datagrams {
		message = append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...)
	}
	_, err := c.Write(message)
	return err
}

// dialOwnNameServers returns a connection at whose other end the gateway answers DNS queries, until the connection is closed.
func (g *Gateway) dialOwnNameServers(datagrams bool) (net.Conn, error) {
	near, far, err := g.connectionPair(datagrams)
	if err != nil {
		return nil, err
	}
	go func() {
		client, open := dnsConn{far, datagrams}, make(chan struct{}, maxOpenQueries)
		defer far.Close()
		for query, err := client.receive(); err == nil; query, err = client.receive() {
			open <- struct{}{}
			go func() {
				if reply := g.resolve(datagrams, query); reply != nil {
					_ = client.send(reply) // on error, the client has gone
				}
				<-open
			}()
		}
		for range maxOpenQueries { // a client may close its side before it has read the replies
			open <- struct{}{}
		}
	}()
	return near, nil
}

// connectionPair returns two connected sockets, of a kind that the gateway can relay.
func (g *Gateway) connectionPair(datagrams bool) (near, far net.Conn, err error) {
	if datagrams {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, nil, err
		}
		a, b := os.NewFile(uintptr(pair[0]), "dns"), os.NewFile(uintptr(pair[1]), "dns")
		defer a.Close()
		defer b.Close()
		if near, err = net.FileConn(a); err == nil {
			far, err = net.FileConn(b)
		}
		return near, far, closeIfFailed(near, err)
	}
	err = inNamespace(g.inner, func() error { // there only the container itself could connect in the gateway's place
		l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return err
		}
		defer l.Close()
		_ = l.SetDeadline(time.Now().Add(nameServerTimeout)) // cannot fail: the listener is open
		if near, err = (&net.Dialer{Timeout: nameServerTimeout}).DialContext(g.ctx, "tcp4", l.Addr().String()); err == nil {
			far, err = l.Accept()
		}
		return err
	})
	return near, far, closeIfFailed(near, err)
}

func closeIfFailed(c net.Conn, err error) error {
	if err != nil && c != nil {
		return errors.Join(err, c.Close())
	}
	return err
}

// resolve returns the first useful reply to a query, or else the last failure. It returns nil if nobody has answered.
func (g *Gateway) resolve(datagrams bool, query []byte) (reply []byte) {
	if len(query) < dnsHeaderBytes {
		return nil
	}
	ask := func(dial func(context.Context) (net.Conn, error)) (isFinal bool) {
		ctx, cancel := context.WithTimeout(g.ctx, nameServerTimeout)
		defer cancel()
		c, err := dial(ctx)
		if err != nil {
			return false
		}
		context.AfterFunc(ctx, func() { c.Close() })
		server := dnsConn{c, datagrams}
		if server.send(query) != nil {
			return false
		}
		answer, err := server.receive()
		if err != nil || len(answer) < dnsHeaderBytes {
			return false
		}
		reply = answer
		return !slices.Contains([]byte{dnsServerFailure, dnsRefused}, answer[dnsCodeOffset]&dnsCodeMask)
	}
	if ask(func(context.Context) (net.Conn, error) { return g.dialByRules(datagrams, gatewayNameServer) }) {
		return reply
	}
	for _, server := range g.NameServers {
		dial := func(ctx context.Context) (c net.Conn, err error) {
			err = inNamespace(g.inner, func() (err error) {
				c, err = new(net.Dialer).DialContext(ctx, networkName(datagrams), netip.AddrPortFrom(server, dnsPort).String())
				return err
			})
			return c, err
		}
		if server != routing.GatewayAddress && ask(dial) {
			break
		}
	}
	return reply
}

func networkName(datagrams bool) string {
	if datagrams {
		return "udp"
	}
	return "tcp"
}
