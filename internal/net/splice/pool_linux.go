package splice

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	pipeSize      = 512 << 10
	maxSparePipes = 8
)

// Pool forwards between pairs of TCP connections so that they survive an exec of this process. All data stays in the kernel, and a direction holds a
// pipe only while data is in it.
type Pool struct {
	spare    chan *pipe
	freezeMu sync.RWMutex // read-locked while a pair's state changes; Freeze takes the write lock

	mu    sync.Mutex // guards pairs
	pairs map[*connPair]struct{}
}

type pipe struct{ r, w, filled int }

func (p *pipe) close() {
	_ = unix.Close(p.r)
	_ = unix.Close(p.w)
}

type (
	connPair   [2]pooledConn
	pooledConn struct {
		*End
		raw    syscall.RawConn
		unsent *pipe // data that waits to be written to this side; nil if there is none
	}
)

// NewPool returns an empty Pool.
func NewPool() *Pool {
	return &Pool{spare: make(chan *pipe, maxSparePipes), pairs: map[*connPair]struct{}{}}
}

// Join is like the package's function Join, but runs in the background and calls done when both directions have ended.
func (p *Pool) Join(ctx context.Context, a, b *net.TCPConn, done func()) {
	p.startForwarding(ctx, &connPair{newPooledConn(a), newPooledConn(b)}, done)
}

func newPooledConn(c *net.TCPConn) pooledConn {
	raw, _ := c.SyscallConn() // fails only for a nil connection
	return pooledConn{End: NewEnd(c), raw: raw}
}

func (p *Pool) startForwarding(ctx context.Context, both *connPair, done func()) {
	p.mu.Lock()
	p.pairs[both] = struct{}{}
	p.mu.Unlock()
	go func() {
		defer done()
		a, b := &both[0], &both[1]
		defer context.AfterFunc(ctx, func() { Reset(a.Conn); Reset(b.Conn) })()
		var back sync.WaitGroup
		doneA, doneB := make(chan struct{}), make(chan struct{})
		back.Go(func() { p.copyDirection(ctx, a, b, doneA, doneB) })
		p.copyDirection(ctx, b, a, doneB, doneA)
		back.Wait()
		p.removePair(both)
	}()
}

func (p *Pool) removePair(both *connPair) {
	p.freezeMu.RLock()
	defer p.freezeMu.RUnlock()
	for _, s := range both {
		if _ = s.Close(); s.unsent != nil {
			s.unsent.close()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pairs, both)
}

func (p *Pool) copyDirection(ctx context.Context, to, from *pooledConn, done chan<- struct{}, other <-chan struct{}) {
	err := p.copyThroughPipe(to, from)
	close(done)
	if err == nil && !from.wasReset() {
		p.freezeMu.RLock()
		defer p.freezeMu.RUnlock()
		to.CloseWrite()
		return
	}
	PassEnd(ctx, to.End, from.End, cmp.Or(err, error(syscall.ECONNRESET)), other)
}

func (p *Pool) copyThroughPipe(to, from *pooledConn) error {
	var failed error
	fill := func(fd uintptr) bool { failed = p.fillPipe(to, int(fd)); return !errors.Is(failed, unix.EAGAIN) }
	flush := func(fd uintptr) bool { failed = p.drainPipe(to, int(fd)); return !errors.Is(failed, unix.EAGAIN) }
	for {
		if to.unsent == nil {
			if err := from.raw.Read(fill); err != nil || to.unsent == nil {
				return cmp.Or(err, failed)
			}
		}
		if err := to.raw.Write(flush); err != nil || failed != nil {
			return cmp.Or(err, failed)
		}
	}
}

func (p *Pool) fillPipe(to *pooledConn, from int) (err error) {
	p.freezeMu.RLock()
	defer p.freezeMu.RUnlock()
	if to.unsent, err = p.takePipe(); err == nil {
		to.unsent.filled, err = spliceNonBlocking(to.unsent.w, from)
		p.releasePipeIfEmpty(to)
	}
	return err
}

func (p *Pool) drainPipe(to *pooledConn, fd int) error {
	p.freezeMu.RLock()
	defer p.freezeMu.RUnlock()
	n, err := spliceNonBlocking(fd, to.unsent.r)
	to.unsent.filled -= n
	p.releasePipeIfEmpty(to)
	return err
}

func spliceNonBlocking(to, from int) (int, error) {
	for {
		if n, err := unix.Splice(from, nil, to, nil, pipeSize, unix.SPLICE_F_NONBLOCK); !errors.Is(err, unix.EINTR) {
			return max(0, int(n)), err
		}
	}
}

func (p *Pool) takePipe() (*pipe, error) {
	select {
	case spare := <-p.spare:
		return spare, nil
	default:
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, err
	}
	_, _ = unix.FcntlInt(uintptr(ends[0]), unix.F_SETPIPE_SZ, pipeSize) // if this fails, the smaller default pipe is only slower
	return &pipe{r: ends[0], w: ends[1]}, nil
}

func (p *Pool) releasePipeIfEmpty(s *pooledConn) {
	if s.unsent.filled > 0 {
		return
	}
	select {
	case p.spare <- s.unsent:
	default:
		s.unsent.close()
	}
	s.unsent = nil
}

// KeptSide describes one connection of a pair by its file descriptors, for the program that runs after an exec.
type KeptSide struct {
	Socket int    `json:"socket"`
	Pipe   [2]int `json:"pipe,omitzero"`
	Unsent int    `json:"unsent,omitempty"` // the number of bytes in Pipe that still have to be written to Socket
	Shut   bool   `json:"shut,omitempty"`
}

// Freeze pauses all copying until thaw is called.
func (p *Pool) Freeze() (thaw func()) {
	p.freezeMu.Lock()
	return p.freezeMu.Unlock
}

// Keep describes the connections of a frozen Pool, so that Adopt can resume them after an exec. inherit duplicates a descriptor so that it survives
// the exec.
func (p *Pool) Keep(inherit func(fd int) (int, error)) (kept [][2]KeptSide, failed error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	dup := func(fd int) int {
		fd, err := inherit(fd)
		failed = cmp.Or(failed, err)
		return fd
	}
	describe := func(s pooledConn, socket int) KeptSide {
		k := KeptSide{Socket: dup(socket), Shut: s.shut.Load()}
		if s.unsent != nil {
			k.Pipe, k.Unsent = [2]int{dup(s.unsent.r), dup(s.unsent.w)}, s.unsent.filled
		}
		return k
	}
	for both := range p.pairs { // skip a connection pair with a closed side: it is being reset, and the exec completes the reset
		both[0].withFD(func(a int) {
			both[1].withFD(func(b int) { kept = append(kept, [2]KeptSide{describe(both[0], a), describe(both[1], b)}) })
		})
	}
	return kept, failed
}

// Adopt resumes forwarding for a pair that Keep described before the exec.
func (p *Pool) Adopt(ctx context.Context, kept [2]KeptSide) error {
	var both connPair
	for i, k := range kept {
		file := os.NewFile(uintptr(k.Socket), "joined")
		c, err := net.FileConn(file)
		file.Close()
		if err != nil {
			return err
		}
		both[i] = newPooledConn(c.(*net.TCPConn))
		if both[i].shut.Store(k.Shut); k.Unsent > 0 {
			both[i].unsent = &pipe{k.Pipe[0], k.Pipe[1], k.Unsent}
		}
	}
	p.startForwarding(ctx, &both, func() {})
	return nil
}
