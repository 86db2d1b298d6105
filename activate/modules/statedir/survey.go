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

// Survey collects file counts, sizes and flags for a snapshot's facts. It can be filled during any directory walk.
type Survey struct {
	Files, Bytes uint64 // regular files only; each hard link counts

	marks   map[string]string // file flags and capabilities, keyed by the name of their fact
	omitted int               // the number of files with flags or capabilities beyond maxMarks
}

// Describe computes a payload's Facts and Left from a Survey of its directory.
type Describe func(*Survey) (facts map[string]string, left []string)

// Locator is a module whose dump is the service's data directory itself. A caller that walks the directory anyway saves the module a walk.
type Locator interface {
	// Locate is like Dump, but leaves the payload's Facts and Left for the returned Describe to compute.
	Locate(ctx context.Context, in activate.Instance, final bool) (activate.Payload, Describe, error)
}

// Dump implements a module's Dump method with its Locate method. A host path gets no facts, because only the store's scan walks it.
func Dump(ctx context.Context, m Locator, in activate.Instance, final bool) (activate.Payload, error) {
	p, describe, err := m.Locate(ctx, in, final)
	if err != nil {
		return activate.Payload{}, err
	}
	if p.HostPath {
		return p, nil
	}
	var s Survey
	if err := Walk(p.Dir, s.addEntry); err != nil {
		return activate.Payload{}, fmt.Errorf("dump %q: %w", in.Service, err)
	}
	p.Facts, p.Left = describe(&s)
	return p, nil
}

func (s *Survey) addEntry(e *Entry) error {
	if tree.SnapshotLimits.LeavesOut(e.Path, e.Is(unix.S_IFDIR)) { // skip what a snapshot omits, so that the facts match the snapshot
		return fs.SkipDir
	}
	if e.Is(unix.S_IFREG) {
		s.Count(e.Size)
	}
	return s.readFlagsAndCapabilities(e)
}

// Count adds a regular file to the survey's file and byte counts.
func (s *Survey) Count(size uint64) {
	s.Files++
	s.Bytes += size
}

// Mark records the flags and capabilities of the file at path, which is in the directory at. unchangedSince is an earlier survey that still holds for
// this file, or nil.
func (s *Survey) Mark(at *os.File, path string, unchangedSince *Survey) error {
	if unchangedSince != nil && unchangedSince.omitted == 0 {
		for _, name := range []string{factOf(MarkPrefix, path), factOf(attributesPrefix, path)} {
			s.recordFact(name, unchangedSince.marks[name])
		}
		return nil
	}
	e, err := look(at, filepath.Base(path), path)
	if err != nil {
		return ignoreNotExist(err)
	}
	return s.readFlagsAndCapabilities(e)
}

func (s *Survey) readFlagsAndCapabilities(e *Entry) error {
	mark, err := marksOf(e)
	if s.recordFact(factOf(MarkPrefix, e.Path), mark); err != nil {
		return ignoreNotExist(err)
	}
	return s.readAttributes(e.procPath(), e.Path)
}

// MarkTop records the attributes of the surveyed directory itself, which no walk visits.
func (s *Survey) MarkTop(dir string) error { return s.readAttributes(dir, ".") }

func (s *Survey) readAttributes(file, path string) error {
	attributes, err := attributesOf(file)
	s.recordFact(factOf(attributesPrefix, path), attributes)
	return ignoreNotExist(err)
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s *Survey) recordFact(name, mark string) {
	switch {
	case mark == "":
	case len(s.marks) == maxMarks:
		s.omitted++
	case s.marks == nil:
		s.marks = map[string]string{name: mark}
	default:
		s.marks[name] = mark
	}
}

// AddMarks adds a snapshot fact for each file that has flags or capabilities. If there are too many, it returns a note for the user.
func (s *Survey) AddMarks(facts map[string]string) (left []string) {
	maps.Copy(facts, s.marks)
	if s.omitted > 0 {
		left = append(left, fmt.Sprintf("the append-only or immutable flags, the capabilities and the security.* attributes of %d files", s.omitted))
	}
	return left
}
