package process

import (
	"crypto/rand"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
)

const (
	// stopGap is the pause between two stops that ends a series of stops.
	stopGap = 500 * time.Millisecond
	// fewStops is the number of stops of a series that remove their run directories at once.
	fewStops = 8
	// maxSeries ends a series although stops go on. It bounds how long a directory waits.
	maxSeries = 5 * time.Second
)

// trash removes run directories. Freeing their blocks can cost more than ending a process, and a deployment waits for each stop.
// So in a long series of stops the directories are only renamed, and removed when the series is over. If the agent ends before that,
// the next agent removes them, as it does all run directories without a process.
type trash struct {
	log *slog.Logger

	mu    sync.Mutex // guards what follows
	stops int        // in this series
	began time.Time
	dirs  []string
	over  *time.Timer // calls empty
}

// remove frees the path of an instance's run directory.
func (t *trash) remove(in activate.Instance) error {
	if in.RunDir == "" {
		return nil
	}
	if t.inSeries() && syscall.Chmod(in.RunDir, 0o700) == nil { // another service may get the user id meanwhile
		aside := filepath.Join(filepath.Dir(in.RunDir), "stopped."+rand.Text())
		if syscall.Rename(in.RunDir, aside) == nil {
			t.add(aside)
			return nil
		}
	}
	return removeRunDir(in.RunDir)
}

// inSeries counts a stop, and reports whether its directory may wait.
func (t *trash) inSeries() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stops++; t.stops == 1 {
		t.began = time.Now()
	}
	t.extend()
	return t.stops > fewStops
}

// extend sets the end of the series. t.mu is held.
func (t *trash) extend() {
	left := min(stopGap, maxSeries-time.Since(t.began))
	if t.over == nil {
		t.over = time.AfterFunc(left, t.empty)
	}
	t.over.Reset(left)
}

func (t *trash) add(dir string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dirs = append(t.dirs, dir)
	t.extend() // the series may have ended during a slow rename
}

func (t *trash) empty() {
	t.mu.Lock()
	dirs := t.dirs
	t.dirs, t.stops = nil, 0
	t.mu.Unlock()
	for _, dir := range dirs {
		if err := removeRunDir(dir); err != nil {
			t.log.Warn("removing a run directory", "err", err)
		}
	}
}

func removeRunDir(dir string) error {
	// Both are mostly empty, and RemoveAll needs a dozen system calls for that.
	if syscall.Rmdir(filepath.Join(dir, tempName)) == nil && syscall.Rmdir(dir) == nil {
		return nil
	}
	return os.RemoveAll(dir)
}
