package raftfsm

import (
	"io"
	"slices"
)

// Transfers time out when they make no progress, not after a total time. A lossy path carries so little that a large
// entry would be sent again for ever, and no later entry could be committed.

// progressBytes is how much a transfer must carry within one timeout.
const progressBytes = 16 << 10

// writeInSteps writes b, and calls renew before each piece to move the deadline.
func writeInSteps(w io.Writer, b []byte, renew func()) (written int, err error) {
	for piece := range slices.Chunk(b, progressBytes) {
		renew()
		n, err := w.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// progressReader calls renew whenever data have arrived.
type progressReader struct {
	io.Reader
	renew func()
}

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if n > 0 {
		r.renew()
	}
	return n, err
}
