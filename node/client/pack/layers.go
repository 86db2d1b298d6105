package pack

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Whiteouts are names in a layer that delete files of lower layers (image-spec, layer.md).
const (
	whiteout = ".wh."
	opaque   = ".wh..wh..opq" // deletes the directory's whole content
)

const maxLinks = 40 // on the way to a file

// layers applies the layers of an image to the directory of a flat package. No name or link in a layer can escape the directory.
// The caller owns the files and may read and write them. The field modes records restricted permissions.
type layers struct {
	root    target
	modes   map[string]fs.FileMode // of paths that are not world-readable
	added   map[string]bool        // by the present layer, with the directories above
	entries int
	room    int64
}

func newLayers(root target) *layers {
	return &layers{root: root, modes: map[string]fs.FileMode{}, room: maxBytes}
}

// readLayer passes the tar archive of a layer to use.
func readLayer(open func() (io.ReadCloser, error), use func(archive io.Reader) error) error {
	packed, err := open()
	if err != nil {
		return err
	}
	defer packed.Close()
	r := bufio.NewReaderSize(packed, 64<<10)
	begin, err := r.Peek(8)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	plain := io.Reader(r)
	for _, k := range kinds {
		if bytes.HasPrefix(begin, []byte(k.magic)) {
			if plain, err = k.open(r); err != nil {
				return err
			}
			break
		}
	}
	if err := use(plain); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r) // the digest is verified at EOF
	return err
}

func (l *layers) apply(plain io.Reader) error {
	l.added = map[string]bool{}
	return filecopy.EachEntry(plain, func(h *tar.Header, content io.Reader) error { return withEntryName(h, l.entry(h, content)) })
}

func (l *layers) entry(h *tar.Header, content io.Reader) error {
	if l.entries++; l.entries > maxEntries {
		return fmt.Errorf("the image has more than %d entries", maxEntries)
	}
	name := strings.TrimPrefix(path.Clean("/"+h.Name), "/")
	if name == "" {
		return nil
	}
	dir, err := l.directory(path.Dir("/" + name))
	if err != nil {
		return err
	}
	base := path.Base(name)
	at := path.Join(dir, base)
	switch {
	case base == opaque:
		return l.empty(dir)
	case strings.HasPrefix(base, whiteout):
		if at = path.Join(dir, strings.TrimPrefix(base, whiteout)); at == dir || l.added[at] {
			return nil
		}
		return l.root.RemoveAll(at)
	}
	is, err := l.root.Lstat(at)
	if there := err == nil; there && !(is.IsDir() && h.Typeflag == tar.TypeDir) {
		if err := l.root.RemoveAll(at); err != nil {
			return err
		}
	} else if !there && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l.note(at)
	mode := h.FileInfo().Mode().Perm()
	switch h.Typeflag {
	case tar.TypeDir:
		if is == nil {
			err = l.root.Mkdir(at, 0o755)
		} else {
			err = nil
		}
		l.keepMode(at, mode, 0o755)
	case tar.TypeReg:
		err = l.file(at, mode, content)
	case tar.TypeSymlink:
		err = l.root.Symlink(inside(dir, h.Linkname), at)
	case tar.TypeLink:
		err = l.link(h.Linkname, at)
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo: // every service finds the machine's devices in /dev
		err = nil
	default:
		err = fmt.Errorf("the entry is neither a file nor a directory nor a link (tar type %q)", h.Typeflag)
	}
	return err
}

// note records that the current layer adds a path, and forgets the path's earlier mode.
func (l *layers) note(at string) {
	delete(l.modes, at)
	for ; at != "." && !l.added[at]; at = path.Dir(at) {
		l.added[at] = true
	}
}

// keepMode records a mode that is more restrictive than usual. The owner's bits are ignored.
func (l *layers) keepMode(at string, mode, usual fs.FileMode) {
	if mode = mode&0o055 | usual&0o700; mode != usual {
		l.modes[at] = mode
	}
}

func (l *layers) file(at string, mode fs.FileMode, content io.Reader) error {
	usual := fs.FileMode(0o644)
	if mode&0o111 != 0 {
		usual = 0o755
	}
	l.keepMode(at, mode, usual)
	n, err := l.root.Add(at, io.LimitReader(content, l.room+1))
	if l.room -= n; l.room < 0 && err == nil {
		err = fmt.Errorf("the image is larger than %d GiB", maxBytes>>30)
	}
	if err != nil {
		return err
	}
	return l.root.Chmod(at, usual)
}

// link creates a hard link. If the target is a symbolic link, it creates a symbolic link to the same place instead.
func (l *layers) link(to, at string) error {
	to = strings.TrimPrefix(path.Clean("/"+to), "/")
	dir, err := l.directory(path.Dir("/" + to))
	if err != nil {
		return err
	}
	to = path.Join(dir, path.Base(to))
	info, err := l.root.Lstat(to)
	switch {
	case err != nil:
		return err
	case info.Mode().Type() == fs.ModeSymlink:
		target, err := l.root.Readlink(to)
		if err != nil {
			return err
		}
		return l.root.Symlink(inside(path.Dir(at), path.Join("/", dir, target)), at)
	}
	if mode, special := l.modes[to]; special {
		l.modes[at] = mode
	}
	return l.root.Link(to, at)
}

// directory resolves the symbolic links in name, creates missing directories, and returns the resolved path.
func (l *layers) directory(name string) (string, error) {
	at, rest := ".", strings.Split(strings.TrimPrefix(name, "/"), "/")
	for links := 0; len(rest) > 0; {
		part := rest[0]
		if rest = rest[1:]; part == "" || part == "." {
			continue
		}
		if part == ".." {
			at = path.Dir(at)
			continue
		}
		next := path.Join(at, part)
		info, err := l.root.Lstat(next)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if err := l.root.Mkdir(next, 0o755); err != nil {
				return "", err
			}
			l.note(next)
		case err != nil:
			return "", err
		case info.Mode().Type() == fs.ModeSymlink:
			if links++; links > maxLinks {
				return "", fmt.Errorf("too many links must be followed to reach %s", name)
			}
			target, err := l.root.Readlink(next)
			if err != nil {
				return "", err
			}
			rest = append(strings.Split(target, "/"), rest...)
			continue
		case !info.IsDir():
			return "", fmt.Errorf("%s is a file, but the layer uses it as a directory", next)
		}
		at = next
	}
	return at, nil
}

// inside rewrites the target of a symbolic link in dir so that it is relative and stays inside the package. Absolute
// targets start at the image's root.
func inside(dir, target string) string {
	up, down := 0, false
	for part := range strings.SplitSeq(target, "/") {
		switch part {
		case "", ".":
		case "..":
			if up++; down {
				up = 1 << 20
			}
		default:
			down = true
		}
	}
	depth := 0
	if dir != "." {
		depth = strings.Count(dir, "/") + 1
	}
	if !path.IsAbs(target) && up <= depth {
		return target
	}
	if !path.IsAbs(target) {
		target = path.Join("/", dir, target)
	}
	return path.Join(strings.Repeat("../", depth), path.Join(".", strings.TrimPrefix(path.Clean(target), "/")))
}

// empty removes the entries that lower layers put into dir.
func (l *layers) empty(dir string) error {
	names, err := l.root.Names(dir)
	for _, name := range names {
		at := path.Join(dir, name)
		e, statErr := l.root.Lstat(at)
		switch err = cmp.Or(err, statErr); {
		case err != nil:
		case !l.added[at]:
			err = l.root.RemoveAll(at)
		case e.IsDir():
			err = l.empty(at)
		}
	}
	return err
}

// special returns the modes to remember, as image.Config has them.
func (l *layers) special() map[string][]string {
	out := map[string][]string{}
	for _, at := range state.SortedKeys(l.modes) { // the same image is the same package every time
		if _, err := l.root.Lstat(at); err == nil {
			text := strconv.FormatUint(uint64(l.modes[at]), 8)
			out[text] = append(out[text], at)
		}
	}
	return out
}

// checked is a reader that verifies a digest. At EOF it returns an error if the content does not match.
type checked struct {
	io.Closer
	from io.Reader
	sum  hash.Hash
	want string
}

func (c checked) Read(b []byte) (int, error) {
	n, err := c.from.Read(b)
	c.sum.Write(b[:n])
	if errors.Is(err, io.EOF) && hex.EncodeToString(c.sum.Sum(nil)) != c.want {
		err = errDigestMismatch
	}
	return n, err
}
