package paged

import (
	"encoding/binary"
	"sync"
)

// Log keeps byte strings, each at the offset that Append returns. It is safe for concurrent use.
type Log struct {
	mu   sync.Mutex
	file *File
	end  int64
}

// NewLog returns an empty Log. The arguments are those of NewFile.
func NewLog(dir string, memory int) *Log { return &Log{file: NewFile(dir, memory)} }

const lengthSize = 4

// Append adds a copy of b.
func (l *Log) Append(b []byte) (offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	offset = l.end
	l.file.WriteAt(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), offset)
	l.file.WriteAt(b, offset+lengthSize)
	l.end += lengthSize + int64(len(b))
	return offset
}

// At returns the string at an offset. An error wraps ErrLost.
func (l *Log) At(offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var length [lengthSize]byte
	l.file.ReadAt(length[:], offset)
	b := make([]byte, binary.LittleEndian.Uint32(length[:]))
	l.file.ReadAt(b, offset+lengthSize)
	return b, l.file.Err()
}

// Close is that of File.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
}
