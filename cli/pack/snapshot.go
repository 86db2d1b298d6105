package pack

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"

	"github.com/isonomia-mesh/isonomia/internal/upload"
)

// Snapshot unpacks the tar archive of a snapshot into dir. If the caller is root, the files get their original owners.
// It takes all that a snapshot can have: any number of entries, named pipes, and holes.
func Snapshot(r io.Reader, dir string) error {
	return onDisk(dir, func(root target) error {
		return unpack(root, os.Geteuid() == 0, math.MaxInt64-1, func(u *Unpacker) error {
			u.isSnapshot = true
			return u.tar(r)
		})
	})
}

// holeSize is the unit in which snapshots have holes.
const holeSize = 64 << 10

var zeros [holeSize]byte

// addSparse writes a file and leaves out its blocks of zeros. An archive has zeros where the snapshot has holes.
func (u *Unpacker) addSparse(name string, content io.Reader) (size int64, err error) {
	f, err := u.root.(upload.Disk).OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if u.block == nil {
		u.block = make([]byte, holeSize)
	}
	for endsInHole := false; ; {
		n, err := fill(u.block, content)
		switch {
		case err != nil:
			return size, err
		case n == 0 && endsInHole:
			return size, f.Truncate(size)
		case n == 0:
			return size, nil
		}
		if endsInHole = bytes.Equal(u.block[:n], zeros[:]); !endsInHole {
			if _, err := f.WriteAt(u.block[:n], size); err != nil {
				return size, err
			}
		}
		size += int64(n)
	}
}

// fill reads until b is full or r has ended. Unlike io.ReadFull, it tells the end of a file from an archive that was cut.
func fill(b []byte, r io.Reader) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = r.Read(b[n:])
		n += more
	}
	if err == io.EOF { //nolint:errorlint // a wrapped one is a failure of the sender
		return n, nil
	}
	return n, err
}

// pipe makes a named pipe. It has no content, so it is left out where the system or the file system has none.
func (u *Unpacker) pipe(e entry) error {
	if err := u.parent(e); err != nil {
		return err
	}
	if makePipe(u.root.(upload.Disk).Root, e.name) != nil {
		return nil
	}
	return u.dress(e)
}
