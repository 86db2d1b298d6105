package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

// listenUnix makes the socket in a private directory, and moves it into place once its mode is right. So it is never
// open to others, not for an instant; a umask would hold for the whole process. An existing file of that name is
// replaced.
func listenUnix(path string) (net.Listener, error) {
	if err := fitsSocket(path); err != nil {
		return nil, err
	}
	temp, err := os.MkdirTemp(filepath.Dir(path), ".a")
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	defer os.RemoveAll(temp)
	made := filepath.Join(temp, "s")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: made, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(made, 0o660), os.Rename(made, path)); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, errors.Join(err, l.Close()))
	}
	return namedListener{l, path}, nil
}

// namedListener removes its socket's name when it is closed.
type namedListener struct {
	*net.UnixListener
	path string
}

func (l namedListener) Close() error {
	err := l.UnixListener.Close()
	if err == nil {
		err = os.Remove(l.path)
	}
	return err
}
