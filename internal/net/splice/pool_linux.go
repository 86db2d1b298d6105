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
	pipeSize   = 512 << 10
	sparePipes = 8
)

// Pool joins TCP connections so that they survive an exec of this process. All their data stay in the kernel, and a direction
// has a pipe only while data are in it.
type Pool struct {
	spare chan *pipe
	still sync.RWMutex // held for reading while the state of a pair changes

	mu    sync.Mutex // guards pairs
	pairs map[*pair]struct{}
}

type pipe struct{ r, w, filled int }

func (p *pipe) close() {
	_ = unix.Close(p.r)
	_ = unix.Close(p.w)
}

type (
	pair [2]side
	side struct {
		*End
		raw    syscall.RawConn
		unsent *pipe // to this side
	}
)

// NewPool returns an empty Pool.
func NewPool() *Pool { return &Pool{spare: make(chan *pipe, sparePipes), pairs: map[*pair]struct{}{}} }

// Join is like the function Join, but works in the background and calls done at the end.
func (p *Pool) Join(ctx context.Context, a, b *net.TCPConn, done func()) {
	p.run(ctx, &pair{newSide(a), newSide(b)}, done)
}

func newSide(c *net.TCPConn) side {
	raw, _ := c.SyscallConn() // fails only for nil
	return side{End: NewEnd(c), raw: raw}
}

func (p *Pool) run(ctx context.Context, both *pair, done func()) {
	p.mu.Lock()
	p.pairs[both] = struct{}{}
	p.mu.Unlock()
	go func() {
		defer done()
		a, b := &both[0], &both[1]
		defer context.AfterFunc(ctx, func() { Reset(a.Conn); Reset(b.Conn) })()
		var back sync.WaitGroup
		doneA, doneB := make(chan struct{}), make(chan struct{})
		back.Go(func() { p.pass(ctx, a, b, doneA, doneB) })
		p.pass(ctx, b, a, doneB, doneA)
		back.Wait()
		p.remove(both)
	}()
}

func (p *Pool) remove(both *pair) {
	p.still.RLock()
	defer p.still.RUnlock()
	for _, s := range both {
		if _ = s.Close(); s.unsent != nil {
			s.unsent.close()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pairs, both)
}

func (p *Pool) pass(ctx context.Context, to, from *side, done chan<- struct{}, other <-chan struct{}) {
	err := p.copy(to, from)
	close(done)
	if err == nil && !from.wasReset() {
		p.still.RLock()
		defer p.still.RUnlock()
		to.CloseWrite()
		return
	}
	PassEnd(ctx, to.End, from.End, cmp.Or(err, error(syscall.ECONNRESET)), other)
}

func (p *Pool) copy(to, from *side) error {
	var failed error
	fill := func(fd uintptr) bool { failed = p.fill(to, int(fd)); return !errors.Is(failed, unix.EAGAIN) }
	flush := func(fd uintptr) bool { failed = p.flush(to, int(fd)); return !errors.Is(failed, unix.EAGAIN) }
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

func (p *Pool) fill(to *side, from int) (err error) {
	p.still.RLock()
	defer p.still.RUnlock()
	if to.unsent, err = p.takePipe(); err == nil {
		to.unsent.filled, err = move(to.unsent.w, from)
		p.returnEmpty(to)
	}
	return err
}

func (p *Pool) flush(to *side, fd int) error {
	p.still.RLock()
	defer p.still.RUnlock()
	n, err := move(fd, to.unsent.r)
	to.unsent.filled -= n
	p.returnEmpty(to)
	return err
}

func move(to, from int) (int, error) {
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
	_, _ = unix.FcntlInt(uintptr(ends[0]), unix.F_SETPIPE_SZ, pipeSize) // a small one is only slower
	return &pipe{r: ends[0], w: ends[1]}, nil
}

func (p *Pool) returnEmpty(s *side) {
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

// KeptSide is one connection of a pair, as descriptors for the next program.
type KeptSide struct {
	Socket int    `json:"socket"`
	Pipe   [2]int `json:"pipe,omitzero"`
	Unsent int    `json:"unsent,omitempty"` // bytes in Pipe
	Shut   bool   `json:"shut,omitempty"`
}

// Freeze pauses all copying until thaw is called.
func (p *Pool) Freeze() (thaw func()) {
	p.still.Lock()
	return p.still.Unlock
}

// Keep describes a frozen Pool. inherit duplicates a descriptor so that it survives an exec.
func (p *Pool) Keep(inherit func(fd int) (int, error)) (kept [][2]KeptSide, failed error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	dup := func(fd int) int {
		fd, err := inherit(fd)
		failed = cmp.Or(failed, err)
		return fd
	}
	describe := func(s side, socket int) KeptSide {
		k := KeptSide{Socket: dup(socket), Shut: s.shut.Load()}
		if s.unsent != nil {
			k.Pipe, k.Unsent = [2]int{dup(s.unsent.r), dup(s.unsent.w)}, s.unsent.filled
		}
		return k
	}
	for both := range p.pairs { // one with a closed side is being reset, which the exec completes
		both[0].control(func(a int) {
			both[1].control(func(b int) { kept = append(kept, [2]KeptSide{describe(both[0], a), describe(both[1], b)}) })
		})
	}
	return kept, failed
}

// Adopt goes on with a pair that Keep described.
func (p *Pool) Adopt(ctx context.Context, kept [2]KeptSide) error {
	var both pair
	for i, k := range kept {
		file := os.NewFile(uintptr(k.Socket), "joined")
		c, err := net.FileConn(file)
		file.Close()
		if err != nil {
			return err
		}
		both[i] = newSide(c.(*net.TCPConn))
		if both[i].shut.Store(k.Shut); k.Unsent > 0 {
			both[i].unsent = &pipe{k.Pipe[0], k.Pipe[1], k.Unsent}
		}
	}
	p.run(ctx, &both, func() {})
	return nil
}
