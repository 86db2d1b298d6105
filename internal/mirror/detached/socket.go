package detached

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// ErrNotRunning says that no process listens at a Socket.
var ErrNotRunning = errors.New("the mirror's helper process is not running")

// Tag stands for a name of any length.
type Tag [16]byte

// TagOf returns the Tag of a name.
func TagOf(name string) Tag {
	sum := sha256.Sum256([]byte(name))
	return Tag(sum[:])
}

// Socket names a process.
type Socket struct {
	Dir  string // of the proxy
	Kind string
	Tag  Tag
}

func (s Socket) name() string { return hex.EncodeToString(s.Tag[:]) + "." + s.Kind }

// Path returns the socket's file.
func (s Socket) Path() string { return filepath.Join(s.Dir, s.name()) }

// addresses returns a short path of the socket, and the abstract name that it has if the disk takes no file. Anybody can
// take such a name, so it is only the second choice.
func (s Socket) addresses(dir *os.File) []*net.UnixAddr {
	return []*net.UnixAddr{
		{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), s.name())},
		{Name: "@isonomia/" + fileID(s.Dir) + "/" + s.name()},
	}
}

// fileID returns "" if the file cannot be found.
func fileID(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%x-%x", st.Dev, st.Ino)
}

// Dial connects to the process's service. Nothing that is sent there counts as an order.
func (s Socket) Dial() (*net.UnixConn, error) { return s.dial(forService) }

func (s Socket) dial(purpose byte) (*net.UnixConn, error) {
	c, err := s.connect()
	if err != nil {
		return nil, err
	}
	if _, err := c.Write([]byte{purpose}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (s Socket) connect() (*net.UnixConn, error) {
	dir, err := os.Open(s.Dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrNotRunning
	}
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	for _, address := range s.addresses(dir) {
		c, err := net.DialUnix("unix", nil, address)
		switch {
		case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ECONNREFUSED), errors.Is(err, unix.EAGAIN):
		case err != nil:
			return nil, err
		case unixnet.CheckPeer(c) == nil:
			return c, nil
		default:
			c.Close()
		}
	}
	return nil, ErrNotRunning
}

func (s Socket) listen(dir *os.File) (l *net.UnixListener, err error) {
	defer unix.Umask(unix.Umask(0o111)) // the directory keeps out all but the proxy
	for _, address := range s.addresses(dir) {
		if l, err = net.ListenUnix("unix", address); err == nil {
			l.SetUnlinkOnClose(false) // the file may be a successor's by then
			break
		}
	}
	return l, err
}
