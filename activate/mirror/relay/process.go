package relay

import (
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/linux/footprint"
)

// Main runs the relay process for a mirrored disk. It waits for the agent to send its configuration (a Pair) with Ensure.
func Main(dataDir, name string) error {
	lockMemoryAndSetIOFlusher()
	return detached.Run(relaySocketForMirror(dataDir, name), &relayProcess{})
}

// lockMemoryAndSetIOFlusher locks the relay's memory and sets PR_SET_IO_FLUSHER, if allowed. The relay must never wait for memory that only its own
// work can free.
func lockMemoryAndSetIOFlusher() {
	_, _, _ = syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0)
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	footprint.Release() // release memory first, so that only the pages that the relay uses get locked
	_ = unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
}

// relayProcess is the state of a running relay. It runs one endpoint, for the latest Pair that it was sent.
type relayProcess struct {
	mu  sync.Mutex
	end *relayEndpoint // nil until the first configuration (Pair) arrives
}

func (p *relayProcess) Obey(pair Pair) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.end != nil && p.end.matchesConfig(pair) {
		p.end.peer.Store(&pair.Peer)
		return
	}
	if p.end != nil {
		p.end.stop()
	}
	p.end = startEndpoint(pair)
}

func (p *relayProcess) currentEndpoint() *relayEndpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.end
}

func (p *relayProcess) Trouble() string {
	if e := p.currentEndpoint(); e != nil {
		return *e.trouble.Load()
	}
	return ""
}

func (p *relayProcess) Serve(proxy *net.UnixConn) {
	c, err := receiveConnection(proxy)
	if err != nil {
		return
	}
	if e := p.currentEndpoint(); e != nil {
		e.acceptIncoming(c)
	} else {
		c.Close()
	}
}
