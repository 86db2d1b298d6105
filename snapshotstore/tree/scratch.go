package tree

import "sync"

// Scratch is reusable memory for reading one object: as stored, decrypted and decompressed. Without it, each read would
// allocate three times the object's size. A nil Scratch allocates.
type Scratch struct {
	used int
	room [3*MaxObject + 1024]byte
}

var scratches = sync.Pool{New: func() any { return new(Scratch) }}

// NewScratch returns an empty Scratch from a pool.
func NewScratch() *Scratch {
	s := scratches.Get().(*Scratch)
	s.used = 0
	return s
}

// Release returns the Scratch to the pool. What was taken from it must not be used any more.
func (s *Scratch) Release() { scratches.Put(s) }

// Take returns n bytes, which may have any content.
func (s *Scratch) Take(n int) []byte {
	if s == nil || s.used+n > len(s.room) {
		return make([]byte, n)
	}
	s.used += n
	return s.room[s.used-n : s.used : s.used]
}
