package paged

import (
	"encoding/binary"
	"sync"
)

// Log is an append-only store of byte strings, each addressed by the offset that Append returns. It is safe for concurrent use.
type Log struct {
	mu   sync.Mutex
	file *File
	end  int64
}

// NewLog returns an empty Log that keeps up to memory bytes in memory, and the rest in a temporary file in dir.
func NewLog(dir string, memory int) *Log { return &Log{file: NewFile(dir, memory)} }

const lengthPrefixSize = 4

// Append adds a copy of b to the Log, and returns the offset at which At finds it.
func (l *Log) Append(b []byte) (offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	offset = l.end
	l.file.WriteAt(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), offset)
	l.file.WriteAt(b, offset+lengthPrefixSize)
	l.end += lengthPrefixSize + int64(len(b))
	return offset
}

// At returns the string at an offset. An error wraps ErrLost.
func (l *Log) At(offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var length [lengthPrefixSize]byte
	l.file.ReadAt(length[:], offset)
	b := make([]byte, binary.LittleEndian.Uint32(length[:]))
	l.file.ReadAt(b, offset+lengthPrefixSize)
	return b, l.file.Err()
}

// Close frees the Log's disk space immediately; see File.Close.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
}
