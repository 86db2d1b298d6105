package ingress

import (
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/budget"
)

const (
	blockSize          = 16 << 10
	maxMemoryBlocks    = 4  // blocks that a spool (body buffer) keeps in memory before it uses the disk
	blocksPerDiskCheck = 16 // blocks by which a body buffer's file grows between two checks of the free disk space
)

type spoolBlock struct {
	memory []byte
	file   *os.File
	offset int64

	written, read int
	sealed        bool // no more bytes will be written to this block
}

func (b *spoolBlock) writeAt(p []byte, at int) (int, error) {
	if b.file == nil {
		return copy(b.memory[at:], p), nil
	}
	return b.file.WriteAt(p, b.offset+int64(at))
}

func (b *spoolBlock) readAt(p []byte, at int) (int, error) {
	if b.file == nil {
		return copy(p, b.memory[at:]), nil
	}
	n, err := b.file.ReadAt(p, b.offset+int64(at))
	if err == io.EOF { // a short file must not be mistaken for the end of the body
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

type spoolBudget struct {
	dir          string
	memory, disk *fairQuota
}

// diskHasRoom reports whether the free space above the disk's reserve exceeds what the spools (body buffers) already use.
func (b *spoolBudget) diskHasRoom() bool {
	var fs unix.Statfs_t
	if unix.Statfs(b.dir, &fs) != nil {
		return false
	}
	disk := budget.Disk{Size: int64(fs.Blocks) * int64(fs.Bsize), Free: int64(fs.Bavail) * int64(fs.Bsize)}
	return disk.Left() > int64(b.disk.used()+blocksPerDiskCheck)*blockSize
}

// blockStore allocates the blocks of one spool (body buffer). They count against the budget until the store is closed.
type blockStore struct {
	budget               *spoolBudget
	holder               quotaAccount
	file                 *os.File // already unlinked, so that a crash leaves no file behind
	diskFailed           bool
	inMemory, onDisk     int
	freeMemory, freeDisk []*spoolBlock
}

// newBlockStore reserves a read buffer and one block of memory, so that a body buffer can always progress. It returns nil if there is no room.
func (b *spoolBudget) newBlockStore(h quotaAccount) *blockStore {
	if !b.memory.tryAcquire(h) {
		return nil
	}
	s := &blockStore{budget: b, holder: h, inMemory: 1}
	if !s.addMemoryBlock() {
		s.close()
		return nil
	}
	return s
}

// allocate returns an empty block, or nil if the budget has no room.
func (s *blockStore) allocate() *spoolBlock {
	switch {
	case len(s.freeMemory) > 0, s.inMemory <= maxMemoryBlocks && s.addMemoryBlock():
		return popBlock(&s.freeMemory)
	case !s.diskFailed && (len(s.freeDisk) > 0 || s.addFileBlock()):
		return popBlock(&s.freeDisk)
	case s.onDisk < s.budget.memory.limit && s.addMemoryBlock(): // fall back to memory only for a small body; it would hardly help a large one
		return popBlock(&s.freeMemory)
	}
	return nil
}

func popBlock(blocks *[]*spoolBlock) *spoolBlock {
	b := (*blocks)[0]
	*blocks = (*blocks)[1:]
	return b
}

func (s *blockStore) recycle(b *spoolBlock) {
	if b.file == nil {
		s.freeMemory = append(s.freeMemory, &spoolBlock{memory: b.memory})
	} else {
		s.freeDisk = append(s.freeDisk, &spoolBlock{file: b.file, offset: b.offset})
	}
}

func (s *blockStore) addMemoryBlock() bool {
	if !s.budget.memory.tryAcquire(s.holder) {
		return false
	}
	s.inMemory++
	s.freeMemory = append(s.freeMemory, &spoolBlock{memory: make([]byte, blockSize)})
	return true
}

func (s *blockStore) addFileBlock() bool {
	if s.onDisk%blocksPerDiskCheck == 0 && !s.budget.diskHasRoom() {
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
	if !s.budget.disk.tryAcquire(s.holder) {
		return false
	}
	s.freeDisk = append(s.freeDisk, &spoolBlock{file: s.file, offset: int64(s.onDisk) * blockSize})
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
