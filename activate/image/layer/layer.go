// Package layer defines how a package holds the layers of a container image, and what they add up to. It touches no
// file system. See activate/image/rootfs/DESIGN.md.
//
//	image.json                   image.Config, whose Layers gives the order
//	.isonomia-layers/HEX/index   the entries of the layer with the digest sha256:HEX, a sequence of CBOR items
//	.isonomia-layers/HEX/data    the contents of its files, one after another
package layer

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// Names of the directory and files in which a package stores an image's layers.
const (
	Dir       = ".isonomia-layers"
	IndexFile = "index"
	DataFile  = "data"
)

// Limits of an image, over all its layers.
const (
	MaxEntries = 1_000_000
	MaxBytes   = 16 << 30
	MaxIndex   = 256 << 20 // the maximum size of a layer's IndexFile, in bytes

	maxPathBytes       = 3072 // leaves room for a directory prefix within PATH_MAX
	maxFileNameBytes   = 255
	maxLinkTargetBytes = 4095
)

var (
	errTooManyEntries = fmt.Errorf("the image has more than %d files and directories", MaxEntries)
	errImageTooLarge  = fmt.Errorf("the image has more than %d GiB", MaxBytes>>30)
)

// Kind is the type of an entry. Its values are part of the format.
type Kind byte

// The kinds of entries.
const (
	File      Kind = 'f'
	Directory Kind = 'd'
	Symlink   Kind = 'l'
	HardLink  Kind = 'h'
	Fifo      Kind = 'p'
	Absent    Kind = '-' // a whiteout: it hides whatever lower layers have at its path
)

// Entry is the metadata of one file in an image layer, taken from its tar header.
type Entry struct {
	Path   string  `cbor:"1,keyasint"` // a cleaned path, relative to the image's root directory
	Kind   Kind    `cbor:"2,keyasint"`
	Mode   uint32  `cbor:"3,keyasint,omitempty"` // the permission bits, in the form that chmod(2) takes
	UID    uint32  `cbor:"4,keyasint,omitempty"`
	GID    uint32  `cbor:"5,keyasint,omitempty"`
	Sec    int64   `cbor:"6,keyasint,omitempty"` // the modification time, in Unix seconds
	Nsec   int64   `cbor:"7,keyasint,omitempty"`
	Size   int64   `cbor:"8,keyasint,omitempty"`
	Target string  `cbor:"9,keyasint,omitempty"`
	Xattrs []Xattr `cbor:"10,keyasint,omitempty"`
}

// Xattr is an extended attribute.
type Xattr struct {
	Name  string `cbor:"1,keyasint"`
	Value []byte `cbor:"2,keyasint"`
}

// kindByTarTypeFlag maps tar type flags to entry kinds. Device files are never created: a service gets its /dev from the node.
var kindByTarTypeFlag = map[byte]Kind{
	tar.TypeReg: File, tar.TypeGNUSparse: File, tar.TypeCont: File, tar.TypeDir: Directory, tar.TypeSymlink: Symlink,
	tar.TypeLink: HardLink, tar.TypeFifo: Fifo, tar.TypeChar: Absent, tar.TypeBlock: Absent,
}

// Name returns the name of the subdirectory of Dir that stores the layer with the given digest.
func Name(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

// Split converts a layer's tar archive: it writes the concatenated file contents (DataFile), and returns the encoded metadata (IndexFile).
func Split(archive io.Reader, data io.Writer) ([]byte, error) {
	var index bytes.Buffer
	out, in, room := cbor.NewEncoder(&index), tar.NewReader(archive), int64(MaxBytes)
	for count := 0; count <= MaxEntries && index.Len() <= MaxIndex; count++ {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return index.Bytes(), nil
		}
		if err != nil {
			return nil, err
		}
		if h.Typeflag == tar.TypeXGlobalHeader || cleanEntryPath(h.Name) == "" {
			continue
		}
		e, err := entryFromTarHeader(h)
		if room -= e.Size; room < 0 {
			return nil, errImageTooLarge
		}
		if err == nil {
			_, err = io.CopyN(data, in, e.Size)
		}
		if err = cmp.Or(err, out.Encode(e)); err != nil {
			return nil, fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
	return nil, errTooManyEntries
}

func cleanEntryPath(name string) string { return path.Clean("/" + name)[1:] }

func entryFromTarHeader(h *tar.Header) (Entry, error) {
	if min(h.Uid, h.Gid) < 0 || int64(max(h.Uid, h.Gid)) >= math.MaxUint32 {
		return Entry{}, fmt.Errorf("the entry's owner %d:%d is out of range", h.Uid, h.Gid)
	}
	e := Entry{Path: cleanEntryPath(h.Name), Kind: kindByTarTypeFlag[h.Typeflag], Mode: uint32(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid),
		Sec: h.ModTime.Unix(), Nsec: int64(h.ModTime.Nanosecond())}
	switch e.Kind {
	case File:
		e.Size = h.Size
	case Symlink:
		e.Target = h.Linkname
	case HardLink:
		e.Target = cleanEntryPath(h.Linkname)
	case Directory, Fifo, Absent:
	}
	for key, value := range h.PAXRecords {
		if name, ok := strings.CutPrefix(key, "SCHILY.xattr."); ok && e.allowsXattr(name) {
			e.Xattrs = append(e.Xattrs, Xattr{name, []byte(value)})
		}
	}
	slices.SortFunc(e.Xattrs, func(a, b Xattr) int { return strings.Compare(a.Name, b.Name) })
	return e, e.validate()
}

// allowsXattr reports whether an extended attribute is safe to keep. Other attributes could manipulate overlayfs or a Linux security module.
func (e Entry) allowsXattr(xattr string) bool {
	ofUser := strings.HasPrefix(xattr, "user.") && !strings.HasPrefix(xattr, "user.overlay.")
	return e.Kind == File && xattr == "security.capability" || ofUser && (e.Kind == File || e.Kind == Directory)
}

func (e Entry) validate() error {
	switch {
	case !slices.Contains([]Kind{File, Directory, Symlink, HardLink, Fifo, Absent}, e.Kind):
		return errors.New("the entry is neither a file nor a directory nor a link")
	case e.Path == "" || e.Path != cleanEntryPath(e.Path) || strings.ContainsRune(e.Path+e.Target, 0):
		return errors.New("the entry's name is invalid")
	case len(e.Path) > maxPathBytes || len(e.Target) > maxLinkTargetBytes:
		return errLongPath
	case (e.Kind == Symlink || e.Kind == HardLink) == (e.Target == ""):
		return errors.New("the entry's link target is invalid")
	case e.Size < 0 || e.Size > MaxBytes || e.Size > 0 && e.Kind != File:
		return errors.New("the entry's size is invalid")
	case slices.ContainsFunc(e.Xattrs, func(x Xattr) bool { return !e.allowsXattr(x.Name) }):
		return errors.New("the entry has an extended attribute that is not allowed")
	}
	return nil
}

// ParseIndex reads an IndexFile, which is untrusted input.
func ParseIndex(raw []byte) ([]Entry, error) {
	mode, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // file names need not be valid UTF-8
	if err != nil {
		return nil, err
	}
	var all []Entry
	for len(raw) > 0 {
		var e Entry
		if raw, err = mode.UnmarshalFirst(raw, &e); err != nil {
			return nil, fmt.Errorf("read the index: %w", err)
		}
		if err := e.validate(); err != nil {
			return nil, fmt.Errorf("%.200q: %w", e.Path, err)
		}
		if all = append(all, e); len(all) > MaxEntries {
			return nil, errTooManyEntries
		}
	}
	return all, nil
}
