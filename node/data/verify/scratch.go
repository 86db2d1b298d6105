package verify

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

// Scratch is the directory in which a node restores data temporarily. It has one user at a time.
type Scratch struct {
	dir   string
	log   *slog.Logger
	inUse chan struct{} // full while the directory is in use; capacity 1
}

// NewScratch returns the Scratch at dir, without touching the disk.
func NewScratch(dir string, log *slog.Logger) *Scratch {
	return &Scratch{dir: dir, log: log, inUse: make(chan struct{}, 1)}
}

// Use waits until the directory is free, calls f, and deletes the directory. If ctx ends first, f is not called.
func (s *Scratch) Use(ctx context.Context, f func()) {
	select {
	case s.inUse <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-s.inUse }()
	f()
	if err := s.remove(); err != nil {
		s.log.Warn("cannot delete the temporary instance of a test restore", "err", err)
	}
}

// Reset creates the directory, empty. Call it only within Use.
func (s *Scratch) Reset() error {
	if err := s.remove(); err != nil {
		return err
	}
	return os.Mkdir(s.dir, 0o700)
}

func (s *Scratch) remove() error {
	keeper.RemoveGroups(s.drillDataDir())
	return statedir.Remove(s.dir)
}

func (s *Scratch) rootDir() string { return filepath.Join(s.dir, "root") }

func (s *Scratch) drillDataDir() string { return filepath.Join(s.dir, "data") }
