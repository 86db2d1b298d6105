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

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	homeCheck    = 2 * time.Second
	retryPause   = 20 * time.Millisecond
	bindPatience = 5 * time.Second // for a killed predecessor to give up an abstract name
	neverKilled  = -1000           // oom_score_adj
)

// Service is what a process does. Its methods are called concurrently, and only Serve may block.
type Service[Order any] interface {
	Obey(Order)
	Trouble() string
	// Serve gets a connection from Socket.Dial, which is closed afterwards.
	Serve(*net.UnixConn)
}

// Run takes over this process, and kills its predecessor. It returns when the socket or its directory is gone.
func Run[Order any](s Socket, service Service[Order]) error {
	runtime.MemProfileRate = 0
	signal.Reset(unix.SIGTERM, unix.SIGINT)
	_ = os.WriteFile("/proc/self/comm", []byte("isonomia-"+s.Kind), 0)                 // else top shows "exe"
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(neverKilled)), 0) // else it keeps the agent's
	l, err := s.takeOver()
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
	_, _ = os.Stderr.WriteString(readyWord)
	if err := unix.Dup3(unix.Stdout, unix.Stderr, 0); err != nil { // that is /dev/null
		return err
	}
	go accept(l, service)
	for {
		time.Sleep(homeCheck)
		if now, err := os.Stat(home); errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(own, now) {
			return nil
		}
	}
}

func (s Socket) takeOver() (l *net.UnixListener, err error) {
	_ = os.Mkdir(s.Dir, 0o700) // the agent opens it to the proxy
	dir, err := os.Open(s.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := s.Kill(); err != nil {
		return nil, err
	}
	wait.Retry(context.Background(), bindPatience, retryPause, func() bool {
		l, err = s.listen(dir)
		return err == nil
	})
	return l, err
}

func accept[Order any](l *net.UnixListener, service Service[Order]) {
	for {
		switch c, err := l.AcceptUnix(); {
		case err == nil:
			go answer(c, service)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			time.Sleep(retryPause)
		}
	}
}

func answer[Order any](c *net.UnixConn, service Service[Order]) {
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
	case purpose[0] == forService:
		service.Serve(c)
	case purpose[0] == forOrder && isOwner:
		var order *Order
		if json.NewDecoder(io.LimitReader(c, maxMessage)).Decode(&order) == nil && order != nil {
			service.Obey(*order)
		}
		_ = json.NewEncoder(c).Encode(status{Program: program(), Trouble: service.Trouble()})
	}
}
