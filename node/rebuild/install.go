package rebuild

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Dir is a data directory. This package manages these entries:
//
//	raft           the log and checkpoints
//	raft.seed      a raft directory with the State to restart from; used only by a restart within the same process, so if
//	               the agent dies first, the cluster stays without a leader
//	raft.empty     a raft directory with only an epoch, for joining the rebuilt cluster; used by any start
//	raft.aside-*   earlier raft directories; they are never deleted
type Dir string

// Raft returns where the log and the checkpoints are.
func (d Dir) Raft() string  { return filepath.Join(string(d), "raft") }
func (d Dir) seed() string  { return filepath.Join(string(d), "raft.seed") }
func (d Dir) empty() string { return filepath.Join(string(d), "raft.empty") }
func (d Dir) aside() string {
	return filepath.Join(string(d), "raft.aside-"+time.Now().UTC().Format("20060102T150405.000000000Z"))
}

// InstallSeed puts a seeded raft directory in the place of the present one, which is set aside. Raft must not be open. If the agent
// dies in the middle, the next start goes on.
//
// A seed with a State is used only after a restart within the process. Otherwise it is dropped, because the other nodes
// may have moved on.
func (d Dir) InstallSeed(restarted bool, log *slog.Logger) error {
	if !restarted {
		if err := os.RemoveAll(d.seed()); err != nil {
			return err
		}
	}
	for _, seed := range []string{d.seed(), d.empty()} {
		if err := d.install(seed, log); err != nil {
			return err
		}
	}
	return nil
}

func (d Dir) install(seed string, log *slog.Logger) error {
	if _, err := os.Stat(seed); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	if _, err := os.Stat(d.Raft()); err == nil {
		aside := d.aside()
		if err := os.Rename(d.Raft(), aside); err != nil {
			return fmt.Errorf("set the raft directory aside: %w", err)
		}
		log.Warn("the old raft directory was renamed, and is no longer used", "as", aside)
	}
	if err := os.Rename(seed, d.Raft()); err != nil {
		return fmt.Errorf("switch to the rebuilt raft directory: %w", err)
	}
	return durable.SyncDir(string(d))
}
