package redis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// If a package asks for an append-only file, that file exists only while the server runs. It is created from the RDB
// file, and removed once the RDB file has all data. So a stopped state is always one file. A killed server leaves the
// append-only file, and the next one resumes from it.

const (
	appendDir      = "appendonlydir"
	appendFile     = "appendonly.aof"
	manifestSuffix = ".manifest"
	tempPrefix     = "temp-" // of the files that a server has not finished
)

// appendLog names an append-only file: a directory in the state, and the beginning of the names of its parts.
type appendLog struct{ dir, file string }

// resume returns the directives that make a server read it.
func (l appendLog) resume() string {
	return fmt.Sprintf("appendonly yes\nappenddirname %s\nappendfilename %s\n", quote(l.dir), quote(l.file))
}

// appends returns an error if the package asks for an append-only file, and the server is too old to say when it is complete.
func appends(ctx context.Context, in activate.Instance, server string) error {
	w, err := wishesOf(in)
	if err != nil || !w.appendOnly {
		return err
	}
	owner, err := statedir.OwnerOf(in.Spec) // the model chooses the program
	if err != nil {
		return err
	}
	said, err := serverVersion(ctx, in.Settings, owner.User())
	if err != nil {
		return err
	}
	var major int
	_, _ = fmt.Sscanf(types.FindVersion(said), "%d.", &major) // 0: not known
	if major > 0 && major < 7 {
		return fmt.Errorf("redis %q: its configuration says appendonly yes, which needs Redis 7.0 or newer; %s is %d", in.Service, server, major)
	}
	return nil
}

// logsIn returns the complete append-only files in a state, whatever their names, with the time of their last write. A
// server writes the manifest last.
func logsIn(dir string) (map[appendLog]time.Time, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || statedir.Place(dir).IsAway() { // a switchover is prepared before the mirror arrives
		return nil, nil
	}
	logs := map[appendLog]time.Time{}
	for _, sub := range entries {
		if !sub.IsDir() {
			continue
		}
		parts, err := os.ReadDir(filepath.Join(dir, sub.Name()))
		if err != nil {
			return nil, err
		}
		for _, part := range parts {
			if file, ok := strings.CutSuffix(part.Name(), manifestSuffix); ok {
				if last := lastWrite(parts, file); !last.IsZero() {
					logs[appendLog{sub.Name(), file}] = last
				}
			}
		}
	}
	return logs, err
}

// lastWrite returns when a part of an append-only file was last written. It is zero for a temporary manifest, which has no base.
func lastWrite(parts []fs.DirEntry, file string) (last time.Time) {
	whole := !strings.HasPrefix(file, tempPrefix)
	for _, part := range parts {
		rest, ok := strings.CutPrefix(part.Name(), file+".")
		whole = whole || ok && strings.Contains(rest, ".base.")
		if fi, err := part.Info(); ok && err == nil && fi.ModTime().After(last) {
			last = fi.ModTime()
		}
	}
	if !whole {
		return time.Time{}
	}
	return last
}

// currentLog returns the append-only file that may have more than the RDB file in dir; nil if there is none. One that the
// package does not ask for may be stale, because earlier releases left it behind. It counts unless a save began after its last write.
func currentLog(dir string, w wishes) (current *appendLog, err error) {
	logs, err := logsIn(dir)
	newest := readHeaderInDir(dir).began.Add(-time.Second) // the times of files lag behind the clock
	for log, last := range logs {
		if w.appendOnly && log == w.log {
			return &log, err
		}
		if !last.Before(newest) {
			current, newest = &log, last
		}
	}
	return current, err
}

// dropLogs removes the append-only files of a state whose RDB file has all data. The manifests go first, so that a crash
// leaves nothing that looks complete.
func dropLogs(dir string) error {
	logs, err := logsIn(dir)
	if err != nil {
		return err
	}
	if len(logs) == 0 {
		return os.RemoveAll(filepath.Join(dir, appendDir))
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for log := range logs {
		if err := root.Remove(filepath.Join(log.dir, log.file+manifestSuffix)); err != nil {
			return err
		}
	}
	for log := range logs {
		err = errors.Join(err, root.RemoveAll(log.dir))
	}
	return err
}

// beginAppending turns on the append-only file of a server that has loaded its RDB file. Writes are paused until the file is complete.
func (c *conn) beginAppending(ctx context.Context) error {
	if _, err := c.do("CLIENT", "PAUSE", fmt.Sprint(pauseFor.Milliseconds()), "WRITE"); err != nil {
		return err
	}
	defer func() { _, _ = c.do("CLIENT", "UNPAUSE") }()
	if _, err := c.do("CONFIG", "SET", "appendonly", "yes"); err != nil {
		return err
	}
	for pauses := (wait.Backoff{First: time.Millisecond, Most: time.Second}); ; {
		info, err := c.persistence()
		if err != nil {
			return err
		}
		if info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0" {
			if info["aof_last_bgrewrite_status"] != "ok" {
				return errors.New("the Redis server could not write its append-only file; see the service's log for the reason")
			}
			return nil
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

// gather saves the data of a killed server's append-only file into the RDB file.
func gather(ctx context.Context, in activate.Instance) error {
	s := scratchServer{in, lastWishes(in), statedir.Place(in.StateDir).Live()}
	log, err := currentLog(s.dir, s.w)
	if err != nil {
		return err
	}
	return s.convert(ctx, log)
}

// convert makes the RDB file of log, unless that is nil, and removes all append-only files.
func (s scratchServer) convert(ctx context.Context, log *appendLog) error {
	if log != nil {
		if _, err := s.loadDataset(ctx, log.resume()+"auto-aof-rewrite-percentage 0\n", func(c *conn) error { return c.saved(ctx, "SAVE", true) }); err != nil {
			return fmt.Errorf("save the append-only file of %q: %w", s.in.Service, err)
		}
	}
	return dropLogs(s.dir)
}
