package snapshotstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Problem is something that Check found.
type Problem struct {
	Where string // a file, relative to the store
	ID    ID     // the object, zero if it concerns the whole file
	What  string
	Aside bool // the object was moved aside, so the store lacks it until it is stored again
}

func (p Problem) String() string {
	if p.ID.IsZero() {
		return fmt.Sprintf("%s: %s", p.Where, p.What)
	}
	return fmt.Sprintf("%s: object %s: %s", p.Where, p.ID, p.What)
}

// Check verifies the whole store and returns the problems. It moves damaged objects aside, as Get does, and keeps
// reporting them until they are stored again. An error means that Check itself could not finish.
func (s *Store) Check(ctx context.Context) ([]Problem, error) {
	var problems []Problem
	for _, p := range s.packs.list() {
		found, err := s.packs.check(ctx, p.num, s.packs.index.inPack(p.num))
		if err = cmp.Or(err, s.packs.index.err()); err != nil {
			return problems, fmt.Errorf("check pack %d: %w", p.num, err)
		}
		problems = append(problems, found...)
	}
	reported := map[ID]bool{}
	for _, p := range problems {
		reported[p.ID] = true
	}
	more, err := s.checkRest(reported)
	if err != nil {
		return problems, fmt.Errorf("check: %w", err)
	}
	return append(problems, more...), nil
}

// check compares a pack with its index and reads its objects. Collect may remove the pack meanwhile.
func (ps *packs) check(ctx context.Context, num uint32, objects []indexed) ([]Problem, error) {
	ps.mu.RLock()
	p, path := ps.files[num], ps.pathLocked(num)
	sealed := p != nil && p.sealed
	ps.mu.RUnlock()
	if p == nil {
		return nil, nil
	}
	where := filepath.Join("packs", filepath.Base(path))
	f, size, err := openSized(path)
	if errors.Is(err, fs.ErrNotExist) {
		if ps.has(num) {
			return []Problem{{Where: where, What: "the file is missing"}}, nil
		}
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var problems []Problem
	if sealed {
		_, _, err = readIndex(f, size)
	} else {
		_, err = readPackHeader(f)
	}
	if err != nil {
		problems = append(problems, Problem{Where: where, What: err.Error()})
		ps.mu.Lock()
		p.suspect = true // the store's own index is right, and Collect writes the pack anew
		ps.mu.Unlock()
	}
	for _, e := range objects {
		if err := ctx.Err(); err != nil {
			return problems, err
		}
		if found, bad := ps.checkObject(f, where, e.entry()); bad {
			problems = append(problems, found)
		}
	}
	return problems, nil
}

// has reports whether the store expects the pack to exist.
func (ps *packs) has(num uint32) bool {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.files[num] != nil
}

// checkObject verifies one record. f stays open when the pack is renamed or removed, so that neither looks like damage.
func (ps *packs) checkObject(f *os.File, where string, e packEntry) (Problem, bool) {
	stored, err := readRecord(f, e, nil)
	if err == nil {
		_, err = ps.verify(e.id, stored, nil)
	}
	if err == nil {
		return Problem{}, false
	}
	if isDamage(err) {
		num, _, _ := parsePackName(filepath.Base(where))
		_ = ps.setAside(e.id, loc{pack: num, offset: e.offset, length: e.length}, stored, err)
	}
	return Problem{where, e.id, err.Error(), isDamage(err)}, true
}

// checkRest checks the format file and the objects that were moved aside. It skips objects that were already reported.
func (s *Store) checkRest(reported map[ID]bool) ([]Problem, error) {
	var problems []Problem
	line, err := os.ReadFile(filepath.Join(s.dir, "store"))
	if err != nil || string(line) != formatLine {
		what := fmt.Sprintf("%q where %q should be", line, formatLine)
		problems = append(problems, Problem{Where: "store", What: what})
	}
	files, err := os.ReadDir(s.packs.asideDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s.packs.mu.RLock()
	defer s.packs.mu.RUnlock()
	for _, f := range files {
		if _, id, ok := parseAside(f.Name()); ok && !reported[id] {
			if _, here := s.packs.index.lookup(id); !here {
				where := filepath.Join("aside", f.Name())
				problems = append(problems, Problem{where, id, "damaged earlier", true})
			}
		}
	}
	return problems, nil
}
