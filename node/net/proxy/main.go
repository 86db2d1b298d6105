// Package proxy is the process that forwards a node's traffic between services, and serves its ingress. The keeper (process supervisor) starts it and
// passes it the listening sockets; the agent writes its configuration files. See DESIGN.md.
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
	"runtime/debug"
	"runtime/metrics"
	"syscall"

	"golang.org/x/net/netutil"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
)

// Main runs the proxy of a data directory. It changes the process's user and working directory, and returns when all connections have drained.
func Main(dataDir string) error {
	channel, err := handoff.Open(handoff.ChannelFD)
	if err != nil {
		return err
	}
	runtime.MemProfileRate = 0
	tuneGC(capacity.Memory())
	signal.Reset(syscall.SIGTERM, syscall.SIGINT)                    // let these signals end the proxy; the next client connection starts a new one
	_ = os.WriteFile("/proc/self/comm", []byte("isonomia-proxy"), 0) // otherwise top shows the process as "exe"
	log := slog.New(slog.NewTextHandler(truncatingLog{os.Stderr}, nil)).With("pid", os.Getpid())
	log.Info("the proxy starts")
	// Change directory before dropping root, because the proxy's user may not be allowed to traverse the parent directories.
	if err := os.Chdir(handoff.Dir(dataDir)); err != nil {
		return err
	}
	if err := dropRootPrivileges(); err != nil {
		return fmt.Errorf("become user %d: %w", handoff.UID, err)
	}
	p, err := newProxyProcess(log)
	if err != nil {
		return err
	}
	if control, err := net.FileListener(os.NewFile(handoff.ControlFD, "control")); err != nil {
		log.Error("the agent cannot reach this proxy", "err", err)
	} else {
		// Serve one request at a time, so that a request that the agent has abandoned never overtakes a later one.
		server := http.Server{Handler: p.controlHandler(), ReadTimeout: controlTimeout}
		go func() { _ = server.Serve(netutil.LimitListener(control, 1)) }()
	}
	return p.run(channel)
}

func dropRootPrivileges() error {
	if os.Geteuid() != 0 {
		return nil
	}
	keeper := os.Getppid()
	err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(handoff.UID), syscall.Setuid(handoff.UID),
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)) // set the parent-death signal last, because a change of user clears it
	if os.Getppid() != keeper {
		return errors.New("the keeper process, which supervises the proxy, has exited")
	}
	return err
}

// truncatingLog empties the log file when it is full. The proxy has no permission to rotate the file by renaming it.
type truncatingLog struct{ file *os.File }

const maxLogBytes = 4 << 20

func (l truncatingLog) Write(line []byte) (int, error) {
	if info, err := l.file.Stat(); err == nil && info.Size() > maxLogBytes {
		_ = l.file.Truncate(0)
	}
	return l.file.Write(line)
}

const (
	maxGarbageBytes      = 24 << 20
	garbageMemoryDivisor = 32 // garbage may take at most 1/32 of the machine's memory
	minGCPercent         = 20
)

// tuneGC fits the garbage collector to the machine's memory. The memory limit is above what the quotas allow, because near the limit the collector
// runs constantly.
func tuneGC(memory int64) {
	debug.SetMemoryLimit(memory / 2)
	limitGarbageByTuningGOGC(uint64(min(maxGarbageBytes, memory/garbageMemoryDivisor)))
}

// limitGarbageByTuningGOGC resets GOGC after each collection, so that garbage stays near allowance bytes. A large heap is mostly buffers of idle connections, and
// Go's default would double it.
func limitGarbageByTuningGOGC(allowance uint64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(int(max(minGCPercent, 100*allowance/max(allowance, live[0].Value.Uint64()))))
	runtime.AddCleanup(new(*byte), func(struct{}) { limitGarbageByTuningGOGC(allowance) }, struct{}{})
}
