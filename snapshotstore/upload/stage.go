package upload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const maxLinks = 40 // most symlinks followed while resolving one path, as on Linux

var errPathEscapesArchive = errors.New("the path, or a symbolic link in it, leads outside the archive or image")

// Stage holds an unpacked archive or image: the names in memory, the contents in one temporary file. The file systems of
// macOS and Windows would merge names that differ in case, or lose modes and symlinks.
//
// Its methods are those of Disk. Several goroutines may read it while none writes.
type Stage struct {
	top   *stageNode
	spool *os.File
	isSub bool
}

// stageNode is a file, a directory or a symlink in a Stage. Hard links to one file share one stageNode.
type stageNode struct {
	mode         fs.FileMode
	offset, size int64 // position of the file's content in the temporary file
	target       string
	entries      map[string]*stageNode
}

func newDirNode() *stageNode { return &stageNode{mode: fs.ModeDir, entries: map[string]*stageNode{}} }

// NewStage returns an empty Stage.
func NewStage() (*Stage, error) {
	spool, err := os.CreateTemp(bigtemp.Dir(), "isonomia-package-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(spool.Name()) // unlink the temporary file now, so that a killed program leaves nothing behind; this fails on Windows
	return &Stage{top: newDirNode(), spool: spool}, nil
}

// Close deletes the temporary file with the files' contents, unless s is a subdirectory of another Stage.
func (s *Stage) Close() error {
	if s.isSub {
		return nil
	}
	defer os.Remove(s.spool.Name())
	return s.spool.Close()
}

// findNode returns the node at name. It follows symlinks on the way, and with follow also the last one.
func (s *Stage) findNode(name string, follow bool) (*stageNode, error) {
	fail := func(err error) (*stageNode, error) { return nil, &fs.PathError{Op: "open", Path: name, Err: err} }
	way, rest := []*stageNode{s.top}, strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		dir, part := way[len(way)-1], rest[0]
		rest = rest[1:]
		switch next := dir.entries[part]; {
		case !dir.mode.IsDir():
			return fail(syscall.ENOTDIR)
		case part == "" || part == ".":
		case part == "..":
			if way = way[:len(way)-1]; len(way) == 0 {
				return fail(errPathEscapesArchive)
			}
		case next == nil:
			return fail(syscall.ENOENT)
		case next.mode.Type() != fs.ModeSymlink || len(rest) == 0 && !follow:
			way = append(way, next)
		case path.IsAbs(next.target):
			return fail(errPathEscapesArchive)
		case links == maxLinks:
			return fail(syscall.ELOOP)
		default:
			links++
			rest = append(strings.Split(next.target, "/"), rest...)
		}
	}
	return way[len(way)-1], nil
}

func (s *Stage) findDir(name string) (*stageNode, error) { return s.findNode(name+"/.", true) }

func (s *Stage) addNode(name string, n *stageNode) error {
	base := path.Base(name)
	dir, err := s.findDir(path.Dir(name))
	if err = cmp.Or(err, tree.CheckName(base)); err != nil {
		return err
	}
	if dir.entries[base] != nil {
		return &fs.PathError{Op: "create", Path: name, Err: syscall.EEXIST}
	}
	if strings.Count(name, "/") > tree.PackageLimits.Depth {
		return tree.ErrTooDeep
	}
	dir.entries[strings.Clone(base)] = n
	return nil
}

// MkdirAll creates a directory and those above it.
func (s *Stage) MkdirAll(name string, mode fs.FileMode) error {
	if len(name) > tree.PackageLimits.Path {
		return tree.ErrPathTooLong
	}
	if _, err := s.findDir(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.MkdirAll(path.Dir(name), mode); err != nil {
		return err
	}
	return s.Mkdir(name, mode)
}

// Mkdir creates a directory. A package does not keep its mode.
func (s *Stage) Mkdir(name string, _ fs.FileMode) error { return s.addNode(name, newDirNode()) }

// Add creates a file, and returns its size.
func (s *Stage) Add(name string, content io.Reader) (int64, error) {
	end, err := s.spool.Seek(0, io.SeekEnd)
	n := &stageNode{offset: end}
	if err = cmp.Or(err, s.addNode(name, n)); err == nil {
		n.size, err = io.Copy(s.spool, content)
	}
	return n.size, err
}

// Symlink creates a symlink.
func (s *Stage) Symlink(target, name string) error {
	if !tree.GoodTarget(target) {
		return fmt.Errorf("the target of a symlink is empty, is too long or contains a zero byte: %w", tree.ErrBadName)
	}
	return s.addNode(name, &stageNode{mode: fs.ModeSymlink, target: strings.Clone(target)})
}

// Link creates a hard link.
func (s *Stage) Link(old, name string) error {
	n, err := s.findNode(old, false)
	if err != nil {
		return err
	}
	if n.mode.IsDir() {
		return &fs.PathError{Op: "link", Path: old, Err: syscall.EISDIR}
	}
	return s.addNode(name, n)
}

// Chmod sets the permissions.
func (s *Stage) Chmod(name string, mode fs.FileMode) error {
	n, err := s.findNode(name, true)
	if err == nil {
		n.mode = n.mode.Type() | mode.Perm()
	}
	return err
}

// RemoveAll removes an entry, if it exists.
func (s *Stage) RemoveAll(name string) error {
	dir, err := s.findDir(path.Dir(name))
	if err = cmp.Or(err, tree.CheckName(path.Base(name))); err == nil {
		delete(dir.entries, path.Base(name))
	}
	return err
}

// Names lists a directory.
func (s *Stage) Names(name string) ([]string, error) {
	dir, err := s.findDir(name)
	if err != nil {
		return nil, err
	}
	return slices.Collect(maps.Keys(dir.entries)), nil
}

// Lstat describes an entry.
func (s *Stage) Lstat(name string) (fs.FileInfo, error) {
	n, err := s.findNode(name, false)
	if err != nil {
		return nil, err
	}
	return nodeInfo{n, name}, nil
}

// Readlink returns the target of a symlink.
func (s *Stage) Readlink(name string) (string, error) {
	n, err := s.findNode(name, false)
	if err != nil {
		return "", err
	}
	return n.target, nil
}

// Open opens a file.
func (s *Stage) Open(name string) (fs.File, error) {
	n, err := s.findNode(name, true)
	if err != nil {
		return nil, err
	}
	if n.mode.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	}
	return stagedFile{io.NewSectionReader(s.spool, n.offset, n.size), nodeInfo{n, name}}, nil
}

// OpenDir returns a directory as a *Stage.
func (s *Stage) OpenDir(name string) (Dir, error) {
	dir, err := s.findDir(name)
	return &Stage{top: dir, spool: s.spool, isSub: true}, err
}

type stagedFile struct {
	io.Reader
	info nodeInfo
}

func (f stagedFile) Stat() (fs.FileInfo, error) { return f.info, nil }
func (stagedFile) Close() error                 { return nil }

type nodeInfo struct {
	*stageNode
	path string
}

func (i nodeInfo) Name() string      { return path.Base(i.path) }
func (i nodeInfo) Size() int64       { return i.size }
func (i nodeInfo) Mode() fs.FileMode { return i.mode }
func (i nodeInfo) IsDir() bool       { return i.mode.IsDir() }
func (nodeInfo) ModTime() time.Time  { return time.Time{} }
func (nodeInfo) Sys() any            { return nil }
