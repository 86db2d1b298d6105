package ingress

import (
	"io"
	"math"
	"sync"
)

const unlimitedSpoolSize = math.MaxInt

// spool buffers a body in memory and on disk, and passes each byte on as soon as it arrives. When full, it fills at its reader's pace.
type spool struct {
	mu         sync.Mutex // guards the fields below and the blocks' positions; not held while bytes are copied
	changed    sync.Cond
	store      *blockStore
	unread     []*spoolBlock
	maxBlocks  int // the maximum number of blocks in unread
	overflowed bool
	closed     bool
	end        error // the error that ended the source, usually io.EOF
}

// newSpool returns a body buffer, or nil if the memory budget has no room. The caller must run fill, and call close.
func (x *httpExchange) newSpool(size int) *spool {
	store := x.server.spooling.newBlockStore(x.holder)
	if store == nil {
		return nil
	}
	s := &spool{store: store, maxBlocks: size / blockSize}
	s.changed.L = &s.mu
	return s
}

func (s *spool) updateUnderLock(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

func (s *spool) fill(source io.Reader) {
	var last *spoolBlock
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
			s.updateUnderLock(func() { s.end = err })
			return
		}
	}
}

// write appends as much of p as fits into b. If the disk is full, it seals b, and the rest goes to the next block, in memory.
func (s *spool) write(b *spoolBlock, p []byte) (n int, sealed bool) {
	n, err := b.writeAt(p[:min(len(p), blockSize-b.written)], b.written)
	sealed = err != nil || b.written+n == blockSize
	s.updateUnderLock(func() {
		b.written += n
		b.sealed = sealed
		if err != nil {
			s.store.diskFailed = true
		}
	})
	return n, sealed
}

// nextBlock waits until the spool (body buffer) has room, and returns an empty block. It returns nil once the spool is closed.
func (s *spool) nextBlock() *spoolBlock {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A full spool (body buffer) shrinks: it takes one new block for every two that are read, and so returns to streaming. Pausing until it is empty
	// would trigger the sender's timeout.
	smaller := max(maxMemoryBlocks, len(s.unread)-1)
	for !s.closed {
		if len(s.unread) < s.maxBlocks {
			if b := s.store.allocate(); b != nil {
				s.unread = append(s.unread, b)
				return b
			}
		}
		s.maxBlocks = smaller
		s.overflowed = true
		s.changed.Broadcast()
		s.changed.Wait()
	}
	return nil
}

// awaitFilled waits until the body has ended or the spool is full. It returns io.EOF if the whole body is buffered, and nil if the body did not fit.
func (s *spool) awaitFilled() error {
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
	s.updateUnderLock(func() { b.read += n })
	return n, err
}

func (s *spool) awaitBytes() (b *spoolBlock, available int, err error) {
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

// close releases the body buffer's memory and file. It may be called on a nil spool.
func (s *spool) close() {
	if s == nil {
		return
	}
	s.updateUnderLock(func() {
		s.closed = true
		s.store.close()
	})
}
