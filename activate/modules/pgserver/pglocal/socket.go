package pglocal

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

const (
	socketPrefix       = ".s.PGSQL."
	maxSocketDirLength = 90 // leaves room for the socket's name within the 107-byte limit of a socket path
)

// ErrNotRunning says that no server listens in a socket directory.
var ErrNotRunning = fmt.Errorf("the PostgreSQL %w", engine.ErrNotRunning)

// Socket is the Unix socket of a server, as PGHOST and PGPORT name it.
type Socket struct{ Dir, Port string }

// Path returns the socket's file.
func (s Socket) Path() string { return filepath.Join(s.Dir, socketPrefix+s.Port) }

// dial connects to the socket without following a symlink. A malicious server could plant one to make the agent log in to another server.
func (s Socket) dial(ctx context.Context) (net.Conn, error) {
	f, err := os.OpenFile(s.Path(), unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	if fi, err := f.Stat(); err != nil || fi.Mode().Type() != fs.ModeSocket {
		return nil, errors.Join(err, fmt.Errorf("%s is not a socket", s.Path()))
	}
	return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
}

// FindSocket returns the socket in a server's private directory, whatever its port. Its path is short enough to connect to.
func FindSocket(dir string) (Socket, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Socket{}, err
	}
	for _, e := range entries {
		if port, ok := strings.CutPrefix(e.Name(), socketPrefix); ok && e.Type() == fs.ModeSocket {
			short, err := shortenSocketDir(dir)
			return Socket{short, port}, err
		}
	}
	return Socket{}, ErrNotRunning
}

// shortenSocketDir returns dir, or a symlink to it if libpq cannot use the path: it is too long, or has a comma, which separates hosts.
func shortenSocketDir(dir string) (string, error) {
	if len(dir) <= maxSocketDirLength && !strings.Contains(dir, ",") {
		return dir, nil
	}
	links, err := socketLinksDir()
	if err != nil {
		return "", fmt.Errorf("the path of PostgreSQL's socket directory %s is too long or contains a comma, and a link to it cannot be created: %w", dir, err)
	}
	link := filepath.Join(links, fmt.Sprintf("%.12x", sha256.Sum256([]byte(dir))))
	if err := os.Symlink(dir, link); errors.Is(err, fs.ErrExist) {
		return link, nil
	} else if err != nil {
		return "", err
	}
	others, _ := filepath.Glob(filepath.Join(links, "*")) // Glob fails only for an invalid pattern
	for _, other := range others {
		if _, err := os.Stat(other); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(other) // the error is ignored, because a dangling symlink is harmless
		}
	}
	return link, nil
}

// socketLinksDir returns the directory for symlinks to socket directories. Only the agent can write to it.
func socketLinksDir() (string, error) {
	dir, self := "/run/isonomia-sockets", os.Geteuid()
	if self != 0 {
		dir = fmt.Sprintf("/tmp/isonomia-sockets-%d", self)
	}
	if err := os.Mkdir(dir, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	var st syscall.Stat_t
	if err := syscall.Lstat(dir, &st); err != nil || st.Mode&syscall.S_IFMT != syscall.S_IFDIR || int(st.Uid) != self {
		return "", errors.Join(err, fmt.Errorf("%s is not a directory that belongs to the agent: remove it", dir))
	}
	return dir, nil
}
