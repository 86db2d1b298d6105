package ingress

import (
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/budget"
)

const (
	blockSize      = 16 << 10
	memoryBlocks   = 4  // of a spool, before it uses the disk
	blocksPerCheck = 16 // by which a file grows between two looks at the free space
)

// block is a part of a spool, in memory or in a file.
type block struct {
	memory []byte
	file   *os.File
	offset int64

	written, read int
	sealed        bool // nothing more is written
}

func (b *block) writeAt(p []byte, at int) (int, error) {
	if b.file == nil {
		return copy(b.memory[at:], p), nil
	}
	return b.file.WriteAt(p, b.offset+int64(at))
}

func (b *block) readAt(p []byte, at int) (int, error) {
	if b.file == nil {
		return copy(p, b.memory[at:]), nil
	}
	n, err := b.file.ReadAt(p, b.offset+int64(at))
	if err == io.EOF { // it must not pass for the end of the body
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// spoolBudget counts the blocks of all spools.
type spoolBudget struct {
	dir          string
	memory, disk *quota
}

// diskHasRoom leaves the disk its reserve, and beyond that as much as the spools have taken.
func (b *spoolBudget) diskHasRoom() bool {
	var fs unix.Statfs_t
	if unix.Statfs(b.dir, &fs) != nil {
		return false
	}
	disk := budget.Disk{Size: int64(fs.Blocks) * int64(fs.Bsize), Free: int64(fs.Bavail) * int64(fs.Bsize)}
	return disk.Left() > int64(b.disk.used()+blocksPerCheck)*blockSize
}

// blockStore has the blocks of one spool. They count against the budget until it is closed.
type blockStore struct {
	budget               *spoolBudget
	holder               holder
	file                 *os.File // without a name, so that a crash leaves nothing
	diskFailed           bool
	inMemory, onDisk     int
	freeMemory, freeDisk []*block
}

// open returns nil without room for the buffer of spool.fill and for one block, with which a spool can always go on.
func (b *spoolBudget) open(h holder) *blockStore {
	if !b.memory.take(h) {
		return nil
	}
	s := &blockStore{budget: b, holder: h, inMemory: 1}
	if !s.growMemory() {
		s.close()
		return nil
	}
	return s
}

// take returns an empty block, or nil.
func (s *blockStore) take() *block {
	switch {
	case len(s.freeMemory) > 0, s.inMemory <= memoryBlocks && s.growMemory():
		return pop(&s.freeMemory)
	case !s.diskFailed && (len(s.freeDisk) > 0 || s.growFile()):
		return pop(&s.freeDisk)
	case s.onDisk < s.budget.memory.limit && s.growMemory(): // memory would hardly help a larger body
		return pop(&s.freeMemory)
	}
	return nil
}

func pop(blocks *[]*block) *block {
	b := (*blocks)[0]
	*blocks = (*blocks)[1:]
	return b
}

func (s *blockStore) recycle(b *block) {
	if b.file == nil {
		s.freeMemory = append(s.freeMemory, &block{memory: b.memory})
	} else {
		s.freeDisk = append(s.freeDisk, &block{file: b.file, offset: b.offset})
	}
}

func (s *blockStore) growMemory() bool {
	if !s.budget.memory.take(s.holder) {
		return false
	}
	s.inMemory++
	s.freeMemory = append(s.freeMemory, &block{memory: make([]byte, blockSize)})
	return true
}

func (s *blockStore) growFile() bool {
	if s.onDisk%blocksPerCheck == 0 && !s.budget.diskHasRoom() {
		return false
	}
	if s.file == nil {
		file, err := os.CreateTemp(s.budget.dir, "spool")
		if err != nil {
			s.diskFailed = true
			return false
		}
		os.Remove(file.Name())
		s.file = file
	}
	if !s.budget.disk.take(s.holder) {
		return false
	}
	s.freeDisk = append(s.freeDisk, &block{file: s.file, offset: int64(s.onDisk) * blockSize})
	s.onDisk++
	return true
}

func (s *blockStore) close() {
	if s.file != nil {
		s.file.Close()
	}
	s.budget.memory.releaseMany(s.holder, s.inMemory)
	s.budget.disk.releaseMany(s.holder, s.onDisk)
}
