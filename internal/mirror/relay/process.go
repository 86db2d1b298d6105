package relay

import (
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/footprint"
	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
)

// Main is the relay of a pair. It takes over the process, and waits for its Pair from Ensure.
func Main(dataDir, name string) error {
	protectMemory()
	return detached.Run(socketOf(dataDir, name), &process{})
}

// protectMemory keeps the relay from waiting for memory that only its own work can free, as far as the kernel allows.
func protectMemory() {
	_, _, _ = syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0)
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	footprint.Release() // so that only the pages that the relay uses get locked
	_ = unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
}

// process runs one end for the latest Pair.
type process struct {
	mu  sync.Mutex
	end *end // nil before the first order
}

func (p *process) Obey(pair Pair) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.end != nil && p.end.serves(pair) {
		p.end.peer.Store(&pair.Peer)
		return
	}
	if p.end != nil {
		p.end.stop()
	}
	p.end = startEnd(pair)
}

func (p *process) current() *end {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.end
}

func (p *process) Trouble() string {
	if e := p.current(); e != nil {
		return *e.trouble.Load()
	}
	return ""
}

func (p *process) Serve(proxy *net.UnixConn) {
	c, err := receive(proxy)
	if err != nil {
		return
	}
	if e := p.current(); e != nil {
		e.admit(c)
	} else {
		c.Close()
	}
}
