package directory

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// salvageBlockSize is the page size, which is the unit in which reads from a damaged disk fail.
const salvageBlockSize = 4096

// IsUnreadable reports whether an error comes from a damaged disk or file system.
func IsUnreadable(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG)
}

// canSkipReadError reports whether the scan continues after a read error in the scanned directory. It must not be called with errors from the store.
func (s *scan) canSkipReadError(err error) bool { return s.opts.Salvage && IsUnreadable(err) }

// skipIfUnreadable marks an entry as left out if err is disk damage that the scan may skip. Otherwise it returns err.
func (s *scan) skipIfUnreadable(x *item, err error) error {
	if !s.canSkipReadError(err) {
		return err
	}
	x.gone, x.damage = true, err
	return nil
}

func (d *scanDir) recordDamagedEntry(x *item) {
	what := fmt.Sprintf("%s (%v)", tree.Join(d.rel, x.Name), underlyingErrno(x.damage))
	if !x.gone {
		what = "parts of " + what
	}
	d.leave(what)
}

func underlyingErrno(err error) error {
	errno, _ := errors.AsType[unix.Errno](err)
	return errno
}

// contentReader returns a reader for the file x. When salvaging, the reader returns zeros for unreadable blocks.
func (s *scan) contentReader(f io.ReaderAt, x *item) io.ReaderAt {
	if s.opts.Salvage {
		return salvagingReader{f, x}
	}
	return f
}

// salvagingReader returns zeros in place of unreadable blocks.
type salvagingReader struct {
	file io.ReaderAt
	item *item
}

func (s salvagingReader) ReadAt(b []byte, at int64) (done int, err error) {
	for done < len(b) {
		n, err := s.file.ReadAt(b[done:], at+int64(done))
		if done += n; !IsUnreadable(err) {
			return done, err
		}
		end := min(len(b), done+salvageBlockSize-int((at+int64(done))%salvageBlockSize))
		clear(b[done:end])
		done, s.item.damage = end, err
	}
	return done, nil
}
