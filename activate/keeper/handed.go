package keeper

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Socket activation (sd_listen_fds(3)): a program may inherit listening sockets instead of creating them. They are its descriptors from 3
// on, described by LISTEN_FDS and LISTEN_FDNAMES. A program for inetd gets the one socket, or each connection, as its standard input.

// firstHanded is the descriptor of the first inherited socket.
const firstHanded = 3

// sockets opens the sockets that the program inherits.
func (s Spec) sockets() (files []*os.File, err error) {
	if s.Launch.Sockets == "" {
		return nil, nil
	}
	defer func() {
		if err != nil {
			closeAll(files)
		}
	}()
	for name := range strings.SplitSeq(s.Launch.Sockets, ":") {
		f, err := s.socket(name)
		if err != nil {
			return files, fmt.Errorf("listen for port %s: %w", name, err)
		}
		files = append(files, f)
	}
	return files, nil
}

// socket opens the socket of the named port.
func (s Spec) socket(name string) (*os.File, error) {
	how, at := net.ListenConfig{}, net.JoinHostPort(s.Host, strconv.Itoa(s.Ports[name]))
	how.SetMultipathTCP(false) // the kernel leads no connections to such sockets
	var l io.Closer
	var err error
	switch path := s.Sockets[name]; {
	case path != "":
		_ = os.MkdirAll(filepath.Dir(path), 0o755) // if that fails, so does Listen
		if l, err = how.Listen(context.Background(), "unix", types.InstanceSocket(path, s.Ports[name])); err == nil {
			l.(*net.UnixListener).SetUnlinkOnClose(false)
		}
	case slices.Contains(strings.Split(s.Launch.Datagrams, ":"), name):
		l, err = how.ListenPacket(context.Background(), "udp", at)
	default:
		l, err = how.Listen(context.Background(), "tcp", at)
	}
	if err != nil {
		return nil, err
	}
	defer l.Close()
	return l.(interface{ File() (*os.File, error) }).File()
}

// removeSockets removes the files of a start's Unix sockets.
func (s Spec) removeSockets() {
	for name, path := range s.Sockets {
		_ = os.Remove(types.InstanceSocket(path, s.Ports[name])) // it may not have been made
	}
}

// withSockets returns the command and environment for a program that inherits n sockets. LISTEN_PID must be the
// program's pid, which is unknown before the fork. So a shell sets it and then executes the program.
func (s Spec) withSockets(n int) (argv, env []string) {
	if n == 0 {
		return s.Argv, s.Env
	}
	switch accept := s.Launch.Accept; accept {
	case "":
	case state.AcceptWait:
		return append([]string{"/bin/sh", "-c", `exec "$0" "$@" <&3 3<&-`}, s.Argv...), s.Env
	default: // the keeper's program, even if its file was replaced
		return append([]string{"/proc/self/exe", "accept", accept}, s.Argv...), s.Env
	}
	env = append([]string{"LISTEN_FDS=" + strconv.Itoa(n), "LISTEN_FDNAMES=" + s.Launch.Sockets}, s.Env...)
	return append([]string{"/bin/sh", "-c", `export LISTEN_PID=$$; exec "$0" "$@"`}, s.Argv...), env
}
