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

// A program may be handed sockets that listen, instead of making them (sd_listen_fds(3)). They are its descriptors from 3 on, and
// LISTEN_FDS and LISTEN_FDNAMES say how many and which. A program for inetd gets the one socket, or each connection, as its
// standard input.

// firstHanded is the descriptor of the first one.
const firstHanded = 3

// sockets makes those that spec has handed over.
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

// socket makes the one of a port.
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

// withSockets is how a program is run that gets n sockets. It must find its own pid in LISTEN_PID, which nobody knows before there is one: a shell
// says it, and becomes the program.
func (s Spec) withSockets(n int) (argv, env []string) {
	if n == 0 {
		return s.Argv, s.Env
	}
	switch accept := s.Launch.Accept; accept {
	case "":
	case state.AcceptWait:
		return append([]string{"/bin/sh", "-c", `exec "$0" "$@" <&3 3<&-`}, s.Argv...), s.Env
	default: // this program, whatever has become of its file
		return append([]string{"/proc/self/exe", "accept", accept}, s.Argv...), s.Env
	}
	env = append([]string{"LISTEN_FDS=" + strconv.Itoa(n), "LISTEN_FDNAMES=" + s.Launch.Sockets}, s.Env...)
	return append([]string{"/bin/sh", "-c", `export LISTEN_PID=$$; exec "$0" "$@"`}, s.Argv...), env
}
