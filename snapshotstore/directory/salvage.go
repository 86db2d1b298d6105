package directory

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// salvageBlock is the unit in which the page cache fails.
const salvageBlock = 4096

// IsUnreadable reports whether an error comes from a damaged disk or file system.
func IsUnreadable(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG)
}

// salvages reports whether the scan goes on after an error of the scanned directory. The store's errors must not come here.
func (s *scan) salvages(err error) bool { return s.opts.Salvage && IsUnreadable(err) }

// unlessSalvaged returns the error of an entry, or leaves the entry out.
func (s *scan) unlessSalvaged(x *item, err error) error {
	if !s.salvages(err) {
		return err
	}
	x.gone, x.damage = true, err
	return nil
}

func (d *scanDir) leaveDamaged(x *item) {
	what := fmt.Sprintf("%s (%v)", tree.Join(d.rel, x.Name), cause(x.damage))
	if !x.gone {
		what = "parts of " + what
	}
	d.leave(what)
}

// cause returns an error that IsUnreadable without its path.
func cause(err error) error {
	errno, _ := errors.AsType[unix.Errno](err)
	return errno
}

// reader returns what gives the content of the file x.
func (s *scan) reader(f io.ReaderAt, x *item) io.ReaderAt {
	if s.opts.Salvage {
		return salvager{f, x}
	}
	return f
}

// salvager reads zeros in the place of unreadable blocks.
type salvager struct {
	file io.ReaderAt
	item *item
}

func (s salvager) ReadAt(b []byte, at int64) (done int, err error) {
	for done < len(b) {
		n, err := s.file.ReadAt(b[done:], at+int64(done))
		if done += n; !IsUnreadable(err) {
			return done, err
		}
		end := min(len(b), done+salvageBlock-int((at+int64(done))%salvageBlock))
		clear(b[done:end])
		done, s.item.damage = end, err
	}
	return done, nil
}
