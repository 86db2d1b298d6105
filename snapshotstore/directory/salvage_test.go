package directory

import (
	"bytes"
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// badBlock is a file of ones whose second block fails.
type badBlock struct{ err error }

func (f badBlock) ReadAt(b []byte, at int64) (int, error) {
	for i := range b {
		if (at+int64(i))/salvageBlockSize == 1 {
			return i, f.err
		}
		b[i] = 1
	}
	return len(b), nil
}

func TestSalvageReadsAroundABadBlock(t *testing.T) {
	t.Parallel()
	const from = 100
	s, x := &scan{opts: ScanOptions{Salvage: true}}, &item{}
	got, want := bytes.Repeat([]byte{9}, 3*salvageBlockSize), bytes.Repeat([]byte{1}, 3*salvageBlockSize)
	clear(want[salvageBlockSize-from:][:salvageBlockSize])
	if n, err := s.contentReader(badBlock{unix.EIO}, x).ReadAt(got, from); err != nil || !bytes.Equal(got[:n], want) || x.damage == nil {
		t.Errorf("read %d bytes: %v; damage: %v", n, err, x.damage)
	}
	if _, err := s.contentReader(badBlock{unix.ENOMEM}, x).ReadAt(got, from); !errors.Is(err, unix.ENOMEM) {
		t.Errorf("an error that is no damage: %v", err)
	}
	if _, err := new(scan).contentReader(badBlock{unix.EIO}, x).ReadAt(got, from); !errors.Is(err, unix.EIO) {
		t.Errorf("an ordinary snapshot: %v", err)
	}
}
