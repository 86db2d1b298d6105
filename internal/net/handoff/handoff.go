// Package handoff is the contract between the keeper and the proxy that it starts: descriptors, paths, and the channel on which
// the proxy gets its sockets.
//
// Each message on the channel is a name, with the descriptors that now have this name. Without descriptors it takes the earlier
// ones back. The end of the channel takes all back. Both ends are always the same program.
package handoff

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The descriptors with which a proxy starts.
const (
	ChannelFD = 3
	ControlFD = 4 // listens in Dir
)

const (
	// UID is the user and group of a proxy whose keeper is root. It lies below the default range of services.
	UID = 69998
	// ControlSuffix ends the name of each proxy's control socket.
	ControlSuffix = ".control"
	// LogName is the file in the data directory that gets the proxy's output.
	LogName = "proxy.log"

	maxName     = 1024
	sendTimeout = 10 * time.Second
)

// Dir returns the directory with the proxy's files.
func Dir(dataDir string) string { return filepath.Join(dataDir, "proxy") }

// Controls returns the names of the control sockets in Dir. A proxy's is there before it starts.
func Controls(dataDir string) (names []string) {
	entries, _ := os.ReadDir(Dir(dataDir)) // a node that never needed a proxy has none
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ControlSuffix) {
			names = append(names, e.Name())
		}
	}
	return names
}

// Pair returns the ends of a new channel.
func Pair() (keeper *net.UnixConn, proxy *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	if keeper, err = Open(fds[0]); err != nil {
		return nil, nil, errors.Join(err, unix.Close(fds[1]))
	}
	return keeper, os.NewFile(uintptr(fds[1]), "channel"), nil
}

// Open takes over the descriptor of a channel's end.
func Open(fd int) (*net.UnixConn, error) {
	if kind, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); err != nil || kind != unix.SOCK_SEQPACKET {
		return nil, errors.New("only the keeper process can start the proxy")
	}
	f := os.NewFile(uintptr(fd), "channel")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return c.(*net.UnixConn), nil
}

// Send sends one message, with at most one descriptor for TCP and one for UDP.
func Send(channel *net.UnixConn, name string, fds []int) error {
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	_ = channel.SetWriteDeadline(time.Now().Add(sendTimeout))
	_, _, err := channel.WriteMsgUnix([]byte(name), rights, nil)
	return err
}

// Socket is one message. Either socket may be nil.
type Socket struct {
	Name string
	TCP  net.Listener
	UDP  *net.UDPConn
}

// Close closes this process's copies.
func (s Socket) Close() {
	if s.TCP != nil {
		_ = s.TCP.Close()
	}
	if s.UDP != nil {
		_ = s.UDP.Close()
	}
}

// Receive returns the next message, or io.EOF.
func Receive(channel *net.UnixConn) (Socket, error) {
	name, rights := make([]byte, maxName), make([]byte, len(unix.UnixRights(0, 0)))
	n, m, flags, _, err := channel.ReadMsgUnix(name, rights)
	switch {
	case err != nil:
		return Socket{}, err
	case n == 0:
		return Socket{}, io.EOF
	case flags&unix.MSG_CTRUNC != 0:
		return Socket{}, unix.EMFILE
	}
	s := Socket{Name: string(name[:n])}
	messages, err := unix.ParseSocketControlMessage(rights[:m])
	if len(messages) == 0 {
		return s, err
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	for _, fd := range fds {
		err = errors.Join(err, s.adopt(fd))
	}
	return s, err
}

func (s *Socket) adopt(fd int) error {
	f := os.NewFile(uintptr(fd), s.Name)
	defer f.Close()
	kind, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil {
		return os.NewSyscallError("getsockopt", err)
	}
	if kind == unix.SOCK_STREAM {
		s.TCP, err = net.FileListener(f)
		return err
	}
	c, err := net.FilePacketConn(f)
	s.UDP, _ = c.(*net.UDPConn)
	return err
}
