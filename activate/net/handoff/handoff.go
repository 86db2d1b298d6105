// Package handoff defines the interface between the keeper (process supervisor) and the proxy that it starts: file descriptors, paths, and the
// channel over which the proxy receives its listening sockets.
//
// Each message on the channel is a name, with the descriptors that now belong to that name. A message without descriptors revokes the earlier ones,
// and closing the channel revokes all. Both ends always run the same binary.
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

// The file descriptors that the proxy process inherits from the keeper (process supervisor).
const (
	ChannelFD = 3
	ControlFD = 4 // the proxy's listening control socket, whose file is in Dir
)

const (
	// UID is the user and group ID of the proxy on a node that runs as root. It is below the default range of service user IDs.
	UID = 69998
	// ControlSuffix ends the name of each proxy's control socket.
	ControlSuffix = ".control"
	// LogName is the file in the data directory that gets the proxy's output.
	LogName = "proxy.log"

	maxSocketNameBytes = 1024
	sendTimeout        = 10 * time.Second
)

// Dir returns the directory with the proxy's files.
func Dir(dataDir string) string { return filepath.Join(dataDir, "proxy") }

// Controls returns the names of the proxies' control sockets in Dir. A proxy's socket exists before the proxy starts.
func Controls(dataDir string) (names []string) {
	entries, _ := os.ReadDir(Dir(dataDir)) // the directory is missing on a node that never needed a proxy
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ControlSuffix) {
			names = append(names, e.Name())
		}
	}
	return names
}

// Pair creates a channel for passing sockets, and returns its two ends.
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

// Open takes ownership of the file descriptor of a channel's end, and returns it as a connection.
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

// Send passes a name and its sockets over the channel: at most one descriptor for TCP and one for UDP.
func Send(channel *net.UnixConn, name string, fds []int) error {
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	_ = channel.SetWriteDeadline(time.Now().Add(sendTimeout))
	_, _, err := channel.WriteMsgUnix([]byte(name), rights, nil)
	return err
}

// Socket is one message from the channel: a name with its listening sockets. TCP and UDP may each be nil.
type Socket struct {
	Name string
	TCP  net.Listener
	UDP  *net.UDPConn
}

// Close closes this process's copies of the sockets. The copies in the keeper (process supervisor) stay open.
func (s Socket) Close() {
	if s.TCP != nil {
		_ = s.TCP.Close()
	}
	if s.UDP != nil {
		_ = s.UDP.Close()
	}
}

// Receive returns the next listening sockets from the channel, or io.EOF once the keeper (process supervisor) has closed the channel.
func Receive(channel *net.UnixConn) (Socket, error) {
	name, rights := make([]byte, maxSocketNameBytes), make([]byte, len(unix.UnixRights(0, 0)))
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
		err = errors.Join(err, s.attachDescriptor(fd))
	}
	return s, err
}

func (s *Socket) attachDescriptor(fd int) error {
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
