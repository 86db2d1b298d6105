package raftfsm

import (
	"io"
	"slices"
)

// Transfers time out when they make no progress, not after a total time. Otherwise, on a slow and lossy link, a large entry would be resent forever,
// and no later entry could be committed.

// minProgressBytesPerTimeout is how much data a transfer must move within one timeout to count as making progress.
const minProgressBytesPerTimeout = 16 << 10

func writeWithDeadlineRenewal(w io.Writer, b []byte, renew func()) (written int, err error) {
	for piece := range slices.Chunk(b, minProgressBytesPerTimeout) {
		renew()
		n, err := w.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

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
