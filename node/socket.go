package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

// listenUnix creates the socket in a private directory, sets its mode, and then moves it to path. So other users never
// have access. A umask would affect the whole process. An existing file at path is replaced.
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
	if err := os.Chmod(made, 0o660); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, errors.Join(err, l.Close()))
	}
	if err := os.Rename(made, path); err != nil {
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
