package statedir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Survey gathers what the facts of a state say about its files. It can be part of any walk.
type Survey struct {
	Files, Bytes uint64 // of regular files, once for each name

	marks   map[string]string // as facts
	omitted int               // marks beyond maxMarks
}

// Describe makes a payload's Facts and Left of a survey of its directory.
type Describe func(*Survey) (facts map[string]string, left []string)

// Locator is a module whose dump is the state's own directory. A caller that walks it anyway can spare the module's walk.
type Locator interface {
	// Locate is Dump without Facts and Left.
	Locate(ctx context.Context, in activate.Instance, final bool) (activate.Payload, Describe, error)
}

// Dump is the Dump of a Locator.
func Dump(ctx context.Context, m Locator, in activate.Instance, final bool) (activate.Payload, error) {
	p, describe, err := m.Locate(ctx, in, final)
	if err != nil {
		return activate.Payload{}, err
	}
	var s Survey
	if err := Walk(p.Dir, s.add); err != nil {
		return activate.Payload{}, fmt.Errorf("dump %q: %w", in.Service, err)
	}
	p.Facts, p.Left = describe(&s)
	return p, nil
}

func (s *Survey) add(e *Entry) error {
	if tree.SnapshotLimits.LeavesOut(e.Path, e.Is(unix.S_IFDIR)) { // the facts must be those of the snapshot
		return fs.SkipDir
	}
	if e.Is(unix.S_IFREG) {
		s.Count(e.Size)
	}
	return s.readMarks(e)
}

// Count adds a regular file.
func (s *Survey) Count(size uint64) {
	s.Files++
	s.Bytes += size
}

// Mark adds the marks of the entry at path, which is in the directory at. unchangedSince is an earlier survey that still
// holds for this entry, or nil.
func (s *Survey) Mark(at *os.File, path string, unchangedSince *Survey) error {
	if unchangedSince != nil && unchangedSince.omitted == 0 {
		s.note(path, unchangedSince.marks[factOf(path)])
		return nil
	}
	e, err := look(at, filepath.Base(path), path)
	if err != nil {
		return unlessGone(err)
	}
	return s.readMarks(e)
}

func (s *Survey) readMarks(e *Entry) error {
	mark, err := marksOf(e)
	s.note(e.Path, mark)
	return unlessGone(err)
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s *Survey) note(path, mark string) {
	switch {
	case mark == "":
	case len(s.marks) == maxMarks:
		s.omitted++
	case s.marks == nil:
		s.marks = map[string]string{factOf(path): mark}
	default:
		s.marks[factOf(path)] = mark
	}
}

// AddMarks adds a fact for each entry that has marks or capabilities. If there are too many, it returns a note for people.
func (s *Survey) AddMarks(facts map[string]string) (left []string) {
	maps.Copy(facts, s.marks)
	if s.omitted > 0 {
		left = append(left, fmt.Sprintf("the append-only or immutable flags and the capabilities of %d files", s.omitted))
	}
	return left
}
