package detached

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	socketCheckInterval = 2 * time.Second
	retryPause          = 20 * time.Millisecond
	bindTimeout         = 5 * time.Second // how long a killed helper process may take to release its abstract socket name
	oomScoreNeverKill   = -1000
)

// Service is implemented by a helper process. Its methods are called concurrently, and only Serve may block.
type Service[Order any] interface {
	Obey(Order)
	Trouble() string
	// Serve handles a connection from Socket.Dial. The connection is closed when Serve returns.
	Serve(*net.UnixConn)
}

// Run makes this process the helper that listens at s, and kills any previous one. It returns once the socket or its directory is removed.
func Run[Order any](s Socket, service Service[Order]) error {
	runtime.MemProfileRate = 0
	signal.Reset(unix.SIGTERM, unix.SIGINT)
	_ = os.WriteFile("/proc/self/comm", []byte("isonomia-"+s.Kind), 0)                       // set the process name, or top would show "exe"
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(oomScoreNeverKill)), 0) // if this fails, the process keeps the OOM score that it inherited from the agent
	l, err := s.killPredecessorAndListen()
	if err != nil {
		return err
	}
	defer l.Close()
	home := s.Path()
	if l.Addr().String()[0] == '@' {
		home = s.Dir
	}
	own, err := os.Stat(home)
	if err != nil {
		return err
	}
	_, _ = os.Stderr.WriteString(readyMessage)
	if err := unix.Dup3(unix.Stdout, unix.Stderr, 0); err != nil { // redirect stderr to stdout, which is /dev/null, so that the parent's pipe is closed
		return err
	}
	go acceptConnections(l, service)
	for {
		time.Sleep(socketCheckInterval)
		if now, err := os.Stat(home); errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(own, now) {
			return nil
		}
	}
}

func (s Socket) killPredecessorAndListen() (l *net.UnixListener, err error) {
	_ = os.Mkdir(s.Dir, 0o700) // the agent later gives the proxy process access to this directory
	dir, err := os.Open(s.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := s.Kill(); err != nil {
		return nil, err
	}
	wait.Retry(context.Background(), bindTimeout, retryPause, func() bool {
		l, err = s.listen(dir)
		return err == nil
	})
	return l, err
}

func acceptConnections[Order any](l *net.UnixListener, service Service[Order]) {
	for {
		switch c, err := l.AcceptUnix(); {
		case err == nil:
			go handleConnection(c, service)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			time.Sleep(retryPause)
		}
	}
}

func handleConnection[Order any](c *net.UnixConn, service Service[Order]) {
	defer c.Close()
	peer, err := unixnet.PeerOf(c)
	if err != nil {
		return
	}
	peer.Close()
	isOwner := peer.UID == 0 || peer.UID == os.Geteuid()
	if !isOwner && peer.UID != handoff.UID {
		return
	}
	var purpose [1]byte
	switch _, err := c.Read(purpose[:]); {
	case err != nil:
	case purpose[0] == serviceConnectionByte:
		service.Serve(c)
	case purpose[0] == orderConnectionByte && isOwner:
		var order *Order
		if json.NewDecoder(io.LimitReader(c, maxMessageBytes)).Decode(&order) == nil && order != nil {
			service.Obey(*order)
		}
		_ = json.NewEncoder(c).Encode(processStatus{Program: executableID(), Trouble: service.Trouble()})
	}
}
