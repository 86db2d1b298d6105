// Package listing copies a project's mounted files faithfully, and carries later edits into such a copy.
//
// An ordinary package keeps no modes, owners, ACLs or arbitrary links. So a mount's package has a listing of its files with all of that, and their
// contents beside it:
//
//	listing        a Header, then an array of Entry, both in CBOR
//	data           the contents of the small files, in the order of the listing
//	large-DIGEST   the content of a large file
//
// This is a stored format.
package listing

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
)

const (
	// File is the name of the listing in a package.
	File = "listing"
	// Top is the path of the entry for a mounted directory itself. The listing of a single file has no such entry.
	Top = "."
	// MaxEntries limits the files, directories and links of one mount.
	MaxEntries = 5_000_000

	format = 1
)

// Decision says what becomes of a package's edits in a volume whose files containers have changed.
type Decision string

// The decisions. Without one, an edit of a file that a container has changed too is an error.
const (
	Undecided Decision = ""
	Overwrite Decision = "overwrite"
	Forget    Decision = "forget"
)

// Header describes a whole listing. It can be read without the entries.
type Header struct {
	Format int `cbor:"1,keyasint"`
	// Digest is equal for listings between which Edits finds nothing.
	Digest Digest `cbor:"2,keyasint"`
	// IsComplete says that the package has the content of every file, so that the volume can be made from it.
	IsComplete bool `cbor:"3,keyasint,omitempty"`
	// IsUnowned gives all files of a new volume to the first container that may write them.
	IsUnowned bool `cbor:"4,keyasint,omitempty"`
	// Decision applies to the edits since the package Base. Without a Base, the edits are the entries that are marked as edited.
	Decision Decision `cbor:"5,keyasint,omitempty"`
	Base     string   `cbor:"6,keyasint,omitempty"`

	// Only a node's own record of a volume has the next two fields. Package is the package that the listing came from, and Pending the one whose
	// edits are being written.
	Package string `cbor:"7,keyasint,omitempty"`
	Pending string `cbor:"8,keyasint,omitempty"`
}

// Digest is a SHA-256 hash.
type Digest [sha256.Size]byte

// Entry is a file, a directory or a symbolic link.
type Entry struct {
	_ struct{} `cbor:",toarray"`

	Path     string // with slashes, below the mounted directory
	Mode     fs.FileMode
	UID, GID uint32
	IsOwn    bool // it belongs to the person who deploys it, whose ids mean nothing in a container
	ModTime  int64
	Size     int64
	Digest   Digest
	// Target is where a symbolic link leads. For a file, it is the path of an earlier hard link to it.
	Target     string
	Attributes xattr.Set
	HasContent bool // the package has the file's content
	IsEdited   bool
	// Stamp changes whenever the file does, so Digest need not be computed again. It is valid on one machine only, and 0 if it is not known.
	Stamp uint64
}

// IsLink reports whether the entry is a symbolic link.
func (e *Entry) IsLink() bool { return e.Mode.Type() == fs.ModeSymlink }

// HasContentOf reports whether two entries differ at most in their owners, modes and times. nil stands for a path at which there is nothing.
func (e *Entry) HasContentOf(other *Entry) bool {
	if e == nil || other == nil {
		return e == other
	}
	return e.Mode.Type() == other.Mode.Type() && e.Size == other.Size && e.Digest == other.Digest && (!e.IsLink() || e.Target == other.Target)
}

// comparedMode leaves out the group's permission to write, in which checkouts differ because of their users' umasks.
func (e *Entry) comparedMode() fs.FileMode { return e.Mode &^ 0o020 }

func (e *Entry) hasRightsOf(other *Entry) bool {
	return e.comparedMode() == other.comparedMode() && e.Attributes[xattr.AccessACL] == other.Attributes[xattr.AccessACL] &&
		e.Attributes[xattr.DefaultACL] == other.Attributes[xattr.DefaultACL]
}

// Listing describes a mounted file or directory. Its entries are sorted by Sort.
type Listing struct {
	Header
	Entries []Entry
}

// comparePaths orders paths as a walk does: a directory comes directly before what is in it.
func comparePaths(a, b string) int {
	switch {
	case a == b:
		return 0
	case a == Top:
		return -1
	case b == Top:
		return 1
	}
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/' || b[i] != '/' && a[i] < b[i]:
			return -1
		default:
			return 1
		}
	}
	return len(a) - len(b)
}

// Sort puts the entries in the order of a walk.
func (l *Listing) Sort() {
	slices.SortFunc(l.Entries, func(a, b Entry) int { return comparePaths(a.Path, b.Path) })
}

// Find returns the entry at a path, or nil.
func (l *Listing) Find(name string) *Entry {
	if i, found := slices.BinarySearchFunc(l.Entries, name, func(e Entry, name string) int { return comparePaths(e.Path, name) }); found {
		return &l.Entries[i]
	}
	return nil
}

// Bytes returns the size of all files.
func (l *Listing) Bytes() (total int64) {
	for i := range l.Entries {
		total += l.Entries[i].Size
	}
	return total
}

// Summarise computes Digest and IsComplete from the entries.
func (l *Listing) Summarise() {
	sum, line := sha256.New(), []byte(nil)
	l.IsComplete = true
	for i := range l.Entries {
		e := &l.Entries[i]
		l.IsComplete = l.IsComplete && (e.HasContent || !e.Mode.IsRegular())
		mode := e.comparedMode()
		line = append(append(line[:0], e.Path...), 0, byte(mode>>24), byte(mode>>16), byte(mode>>8), byte(mode))
		if line = append(line, e.Digest[:]...); e.IsLink() {
			line = append(line, e.Target...)
		}
		if e.Attributes.HasACL() {
			line = fmt.Appendf(line, "%q%q", e.Attributes[xattr.AccessACL], e.Attributes[xattr.DefaultACL])
		}
		sum.Write(append(line, 0))
	}
	sum.Sum(l.Digest[:0])
}

// Contents returns a digest that is equal for listings whose files and links differ at most in their owners, modes and times.
func (l *Listing) Contents() string {
	sum := sha256.New()
	for i := range l.Entries {
		switch e := &l.Entries[i]; {
		case e.IsLink():
			fmt.Fprintf(sum, "%q -> %q\n", e.Path, e.Target)
		case e.Mode.IsRegular():
			fmt.Fprintf(sum, "%q %x\n", e.Path, e.Digest)
		}
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// Edit is a path at which two listings differ. Old or New is nil if that listing has nothing there.
type Edit struct {
	Path     string
	Old, New *Entry
}

// ChangesContent reports whether the edit is more than a change of rights.
func (e Edit) ChangesContent() bool { return !e.Old.HasContentOf(e.New) }

// IsOfDirectory reports whether the edit concerns no file or link.
func (e Edit) IsOfDirectory() bool {
	return (e.Old == nil || e.Old.Mode.IsDir()) && (e.New == nil || e.New.Mode.IsDir())
}

// Edits returns the differences in contents, modes and ACLs between two listings, in their order.
func Edits(from, to *Listing) (all []Edit) {
	old, next := from.Entries, to.Entries
	for len(old) > 0 || len(next) > 0 {
		switch {
		case len(next) == 0 || len(old) > 0 && comparePaths(old[0].Path, next[0].Path) < 0:
			all, old = append(all, Edit{Path: old[0].Path, Old: &old[0]}), old[1:]
		case len(old) == 0 || old[0].Path != next[0].Path:
			all, next = append(all, Edit{Path: next[0].Path, New: &next[0]}), next[1:]
		default:
			if !old[0].HasContentOf(&next[0]) || !old[0].hasRightsOf(&next[0]) {
				all = append(all, Edit{next[0].Path, &old[0], &next[0]})
			}
			old, next = old[1:], next[1:]
		}
	}
	return all
}

// Names and attributes need not be UTF-8, so they are byte strings. The options are valid, so there is no error.
var (
	encoding, _ = cbor.EncOptions{Sort: cbor.SortCoreDeterministic, String: cbor.StringToByteString}.EncMode()
	decoding, _ = cbor.DecOptions{MaxArrayElements: MaxEntries, ByteStringToString: cbor.ByteStringToStringAllowed}.DecMode()
)

// Write writes the listing in its stored form.
func (l *Listing) Write(w io.Writer) error {
	header, out := l.Header, encoding.NewEncoder(w)
	header.Format = format
	if err := out.Encode(header); err != nil {
		return err
	}
	return out.Encode(l.Entries)
}

const maxStoredBytes = 1 << 30

func readHeader(r io.Reader) (h Header, rest *cbor.Decoder, err error) {
	rest = decoding.NewDecoder(io.LimitReader(bufio.NewReader(r), maxStoredBytes))
	if err = rest.Decode(&h); err == nil && h.Format != format {
		err = errors.New("it has an unknown format")
	}
	if err != nil {
		err = fmt.Errorf("read the list of a mount's files: %w", err)
	}
	return h, rest, err
}

// Read reads and validates a listing.
func Read(r io.Reader) (*Listing, error) {
	header, rest, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	l := &Listing{Header: header}
	if err := rest.Decode(&l.Entries); err != nil {
		return nil, fmt.Errorf("read the list of a mount's files: %w", err)
	}
	for i := range l.Entries {
		if e := &l.Entries[i]; !e.isValid() || i > 0 && comparePaths(l.Entries[i-1].Path, e.Path) >= 0 {
			return nil, fmt.Errorf("the list of a mount's files has an invalid entry for %.200q", e.Path)
		}
	}
	return l, nil
}

func (e *Entry) isValid() bool {
	isInside := func(name string) bool {
		return path.Clean(name) == name && !strings.HasPrefix(name+"/", "../") && !path.IsAbs(name)
	}
	for name := range maps.Keys(e.Attributes) {
		if !name.IsKept() {
			return false
		}
	}
	if e.Mode.IsRegular() {
		return isInside(e.Path) && e.Path != Top && e.Size >= 0 && (e.Target == "" || isInside(e.Target))
	}
	return isInside(e.Path) && e.Size == 0 && (e.Mode.Type() == fs.ModeDir || e.IsLink() && e.Path != Top)
}

// Open reads the listing among the files of a package.
func Open(pkg fs.FS) (*Listing, error) {
	f, err := pkg.Open(File)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}

// OpenHeader is like Open, but reads no entries.
func OpenHeader(pkg fs.FS) (Header, error) {
	f, err := pkg.Open(File)
	if err != nil {
		return Header{}, err
	}
	defer f.Close()
	header, _, err := readHeader(f)
	return header, err
}
