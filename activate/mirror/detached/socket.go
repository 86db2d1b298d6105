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

// Tag is a fixed-length hash of a name, for use in socket names.
type Tag [16]byte

// TagOf returns the Tag of a name.
func TagOf(name string) Tag {
	sum := sha256.Sum256([]byte(name))
	return Tag(sum[:])
}

// Socket identifies a helper process by the Unix socket on which it listens.
type Socket struct {
	Dir  string // the directory of the node's proxy process, which contains the socket
	Kind string
	Tag  Tag
}

func (s Socket) fileName() string { return hex.EncodeToString(s.Tag[:]) + "." + s.Kind }

// Path returns the socket's file.
func (s Socket) Path() string { return filepath.Join(s.Dir, s.fileName()) }

// pathAndAbstractAddresses returns a short path of the socket, and the abstract name to use if the disk accepts no new file. Any user can take an abstract name, so
// it is only the fallback.
func (s Socket) pathAndAbstractAddresses(dir *os.File) []*net.UnixAddr {
	return []*net.UnixAddr{
		{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), s.fileName())},
		{Name: "@isonomia/" + fileID(s.Dir) + "/" + s.fileName()},
	}
}

// fileID returns a file's device and inode numbers as text, or "" if the file cannot be found.
func fileID(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%x-%x", st.Dev, st.Ino)
}

// Dial connects to the service that the helper process offers. Nothing sent on this connection is treated as a configuration message.
func (s Socket) Dial() (*net.UnixConn, error) { return s.dialWithPurposeByte(serviceConnectionByte) }

func (s Socket) dialWithPurposeByte(purpose byte) (*net.UnixConn, error) {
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
	for _, address := range s.pathAndAbstractAddresses(dir) {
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
	defer unix.Umask(unix.Umask(0o111)) // the socket may be world-writable, because the directory's mode keeps out everybody but the proxy
	for _, address := range s.pathAndAbstractAddresses(dir) {
		if l, err = net.ListenUnix("unix", address); err == nil {
			l.SetUnlinkOnClose(false) // when the listener closes, the socket file may already belong to a newer helper process
			break
		}
	}
	return l, err
}
