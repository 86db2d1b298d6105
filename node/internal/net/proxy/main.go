// Package proxy is the process that carries a node's traffic between services, and its ingress. The keeper starts it and gives it
// its sockets; the agent gives it its files. See DESIGN.md.
package proxy

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/net/netutil"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
)

// Main is the proxy of a data directory. It takes over the process, and returns when it has drained.
func Main(dataDir string) error {
	channel, err := handoff.Open(handoff.ChannelFD)
	if err != nil {
		return err
	}
	runtime.MemProfileRate = 0
	boundHeap(capacity.Memory())
	signal.Reset(syscall.SIGTERM, syscall.SIGINT)                    // they end it, and the next client starts another
	_ = os.WriteFile("/proc/self/comm", []byte("isonomia-proxy"), 0) // else top shows "exe"
	log := slog.New(slog.NewTextHandler(boundedLog{os.Stderr}, nil)).With("pid", os.Getpid())
	log.Info("the proxy starts")
	// Its user may have no way to this directory.
	if err := os.Chdir(handoff.Dir(dataDir)); err != nil {
		return err
	}
	if err := dropRoot(); err != nil {
		return fmt.Errorf("become user %d: %w", handoff.UID, err)
	}
	p, err := open(log)
	if err != nil {
		return err
	}
	if control, err := net.FileListener(os.NewFile(handoff.ControlFD, "control")); err != nil {
		log.Error("the agent cannot reach this proxy", "err", err)
	} else {
		// One request at a time, so that one which the agent has given up never overtakes a later one.
		server := http.Server{Handler: p.control(), ReadTimeout: controlTimeout}
		go func() { _ = server.Serve(netutil.LimitListener(control, 1)) }()
	}
	return p.run(channel)
}

func dropRoot() error {
	if os.Geteuid() != 0 {
		return nil
	}
	keeper := os.Getppid()
	err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(handoff.UID), syscall.Setuid(handoff.UID),
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)) // a change of user clears it
	if os.Getppid() != keeper {
		return errors.New("the keeper process, which supervises the proxy, has exited")
	}
	return err
}

// boundedLog begins anew when it is full. The proxy may not rename it.
type boundedLog struct{ file *os.File }

const maxLog = 4 << 20

func (l boundedLog) Write(line []byte) (int, error) {
	if info, err := l.file.Stat(); err == nil && info.Size() > maxLog {
		_ = l.file.Truncate(0)
	}
	return l.file.Write(line)
}
