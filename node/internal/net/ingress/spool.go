package ingress

import (
	"io"
	"math"
	"sync"
)

// unbounded is the size of a spool that only the budgets limit.
const unbounded = math.MaxInt

// spool reads a body ahead of its reader, who gets each byte as soon as it has arrived. Without room it goes at the reader's pace.
type spool struct {
	mu         sync.Mutex // guards the rest, and the positions in blocks; not held while bytes are copied
	changed    sync.Cond
	store      *blockStore
	unread     []*block
	most       int // of unread
	overflowed bool
	closed     bool
	end        error // of the source
}

// newSpool returns nil if the budget of memory has no room for one. Otherwise the caller runs fill, and calls close.
func (x *exchange) newSpool(size int) *spool {
	store := x.server.spooling.open(x.holder)
	if store == nil {
		return nil
	}
	s := &spool{store: store, most: size / blockSize}
	s.changed.L = &s.mu
	return s
}

func (s *spool) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// fill reads until the source ends, or the spool is closed.
func (s *spool) fill(source io.Reader) {
	var last *block
	buffer := make([]byte, blockSize)
	for {
		n, err := source.Read(buffer)
		for rest := buffer[:n]; len(rest) > 0; {
			if last == nil {
				last = s.nextBlock()
			}
			if last == nil {
				return
			}
			written, sealed := s.write(last, rest)
			rest = rest[written:]
			if sealed {
				last = nil
			}
		}
		if err != nil {
			s.update(func() { s.end = err })
			return
		}
	}
}

// write appends what fits. What a full disk refuses goes to the next block, which is then in memory.
func (s *spool) write(b *block, p []byte) (n int, sealed bool) {
	n, err := b.writeAt(p[:min(len(p), blockSize-b.written)], b.written)
	sealed = err != nil || b.written+n == blockSize
	s.update(func() {
		b.written += n
		b.sealed = sealed
		if err != nil {
			s.store.diskFailed = true
		}
	})
	return n, sealed
}

// nextBlock waits for room. It returns nil once the spool is closed.
func (s *spool) nextBlock() *block {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A full spool takes one block for two that are read, and so returns to streaming. To pause until it is empty would run into
	// the sender's timeout.
	smaller := max(memoryBlocks, len(s.unread)-1)
	for !s.closed {
		if len(s.unread) < s.most {
			if b := s.store.take(); b != nil {
				s.unread = append(s.unread, b)
				return b
			}
		}
		s.most = smaller
		s.overflowed = true
		s.changed.Broadcast()
		s.changed.Wait()
	}
	return nil
}

// collect waits until the spool takes no more. It returns io.EOF if the whole body is there, and nil if that did not fit.
func (s *spool) collect() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.end == nil && !s.overflowed {
		s.changed.Wait()
	}
	return s.end
}

func (s *spool) Read(p []byte) (int, error) {
	b, available, err := s.awaitBytes()
	if err != nil {
		return 0, err
	}
	n, err := b.readAt(p[:min(len(p), available)], b.read)
	s.update(func() { b.read += n })
	return n, err
}

func (s *spool) awaitBytes() (b *block, available int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed {
		if len(s.unread) > 0 {
			b = s.unread[0]
			if b.read < b.written {
				return b, b.written - b.read, nil
			}
			if b.sealed {
				s.unread = s.unread[1:]
				s.store.recycle(b)
				s.changed.Broadcast()
				continue
			}
		}
		if s.end != nil {
			return nil, 0, s.end
		}
		s.changed.Wait()
	}
	return nil, 0, io.ErrClosedPipe
}

// close may be called on nil.
func (s *spool) close() {
	if s == nil {
		return
	}
	s.update(func() {
		s.closed = true
		s.store.close()
	})
}
