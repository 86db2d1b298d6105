package keeper

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// ProxySocket is an address at which the keeper listens for the proxy.
type ProxySocket struct {
	Host string `json:"host,omitempty"` // empty means all addresses
	Port int    `json:"port,omitempty"` // 0 means any port that is free for both TCP and UDP
	TCP  bool   `json:"tcp,omitempty"`
	UDP  bool   `json:"udp,omitempty"`
	// Loopback restricts the socket to IPv4 on the loopback device.
	Loopback bool `json:"loopback,omitempty"`
}

// proxyListener holds raw file descriptors, because with Go's poller every client of the proxy would wake the keeper.
type proxyListener struct {
	Spec    ProxySocket `json:"spec"`
	Address string      `json:"address"`
	FDs     []int       `json:"fds"`
}

func (h *proxyListener) close() {
	for _, fd := range h.FDs {
		_ = unix.Close(fd)
	}
}

// takeDescriptor stores a duplicate of a socket's file descriptor, and closes the original.
func (h *proxyListener) takeDescriptor(socket io.Closer, at net.Addr) error {
	defer socket.Close()
	return unixnet.WithFD(socket.(syscall.Conn), func(fd int) error {
		fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err == nil {
			h.Address, h.FDs = at.String(), append(h.FDs, fd)
		}
		return err
	})
}

func (s ProxySocket) open() (proxyListener, error) {
	const attempts = 10 // tries to find a port that is free for both TCP and UDP
	for attempt := 1; ; attempt++ {
		h := proxyListener{Spec: s, Address: net.JoinHostPort(s.Host, strconv.Itoa(s.Port))}
		err := h.listen()
		if err == nil {
			return h, nil
		}
		if h.close(); s.Port != 0 || attempt == attempts {
			return proxyListener{}, err
		}
	}
}

// udpBufferBytes is the socket buffer size that QUIC needs. Only root may exceed the machine's limit, so the proxy cannot set it itself.
const udpBufferBytes = 7 << 20

func (h *proxyListener) listen() error {
	var how net.ListenConfig
	how.SetMultipathTCP(false) // the kernel cannot redirect connections to Multipath TCP sockets
	tcp, udp := "tcp", "udp"
	if h.Spec.Loopback {
		tcp, udp = "tcp4", "udp4"
		how.Control = func(_, _ string, raw syscall.RawConn) (failed error) {
			err := raw.Control(func(fd uintptr) { failed = unix.BindToDevice(int(fd), "lo") })
			return errors.Join(err, failed)
		}
	}
	if h.Spec.TCP {
		l, err := how.Listen(context.Background(), tcp, h.Address)
		if err != nil {
			return err
		}
		if err := h.takeDescriptor(l, l.Addr()); err != nil {
			return err
		}
	}
	if !h.Spec.UDP {
		return nil
	}
	c, err := how.ListenPacket(context.Background(), udp, h.Address)
	if err != nil {
		return err
	}
	if err := h.takeDescriptor(c, c.LocalAddr()); err != nil {
		return err
	}
	fd := h.FDs[len(h.FDs)-1]
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, udpBufferBytes)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, udpBufferBytes)
	// Set IP_PKTINFO now, because even the datagram that triggers the start of the proxy must carry its destination address.
	return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_PKTINFO, 1))
}

// watchSockets returns a file that is readable while one of the sockets is.
func watchSockets(sockets map[string]proxyListener) (*os.File, error) {
	all, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create", err)
	}
	err = unix.SetNonblock(all, true)
	for _, s := range sockets {
		for _, fd := range s.FDs {
			err = errors.Join(err, unix.EpollCtl(all, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN}))
		}
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(all))
	}
	return os.NewFile(uintptr(all), "the proxy's sockets"), nil
}

// awaitReadable blocks until the epoll file is readable. It also returns if the file is closed or nil.
func awaitReadable(watch *os.File) {
	if raw, err := watch.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool {
			n, _ := unix.EpollWait(int(fd), make([]unix.EpollEvent, 1), 0)
			return n != 0
		})
	}
}
