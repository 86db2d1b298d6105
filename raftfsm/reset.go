package raftfsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// A raft server whose State diverged restarts with an empty log, which the leader then fills. Its whole old directory is
// set aside. The new one keeps the old term and vote. The server does not vote again until a leader has brought it up to
// date (see voteGuard).
//
//	DIR/diverged      marker: State diverged, at which entry and from which server
//	DIR/anew          marker: the next start must reset the log
//	DIR.anew          the new directory, until it has replaced the old one
//	DIR.diverged-N    the old directory; N is the last index of its log
const (
	divergedFile = "diverged"
	anewFile     = "anew"
)

func markDiverged(dir string, err error) error {
	d := &DivergedError{}
	errors.As(err, &d)
	b, jerr := json.Marshal(d)
	if jerr != nil {
		return jerr
	}
	return durable.WriteFile(filepath.Join(dir, divergedFile), b, 0o600)
}

// earlier returns the *DivergedError of a former run, or nil.
func earlier(dir string) error {
	b, err := os.ReadFile(filepath.Join(dir, divergedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	d := &DivergedError{}
	if err == nil {
		_ = json.Unmarshal(b, d) // the file's existence is enough
	}
	d.Earlier = true
	return d
}

// ResetLog makes the next Open of this directory set the old log aside and start with an empty one. It is for a server
// whose Err is a *DivergedError with Earlier set. The caller should wait for a leader first: only a leader fills the
// log, and until then the server does not vote.
func (n *Node) ResetLog() error {
	return durable.WriteFile(filepath.Join(n.cfg.Dir, anewFile), nil, 0o600)
}

// resetLog performs a reset that ResetLog requested. If it is interrupted, the next start resumes it.
func resetLog(dir string) error {
	next := dir + ".anew"
	if exists(filepath.Join(dir, anewFile)) {
		last, err := makeReset(dir, next)
		if err != nil {
			return fmt.Errorf("begin anew in %s: %w", dir, err)
		}
		if err := os.Rename(dir, asideName(dir, last)); err != nil {
			return fmt.Errorf("set the raft directory aside: %w", err)
		}
	}
	if !exists(next) || exists(filepath.Join(dir, logFile)) {
		return nil
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) { // the caller may have made it
		return fmt.Errorf("begin anew in %s: %w", dir, err)
	}
	if err := os.Rename(next, dir); err != nil {
		return fmt.Errorf("begin anew in %s: %w", dir, err)
	}
	return durable.SyncDir(filepath.Dir(dir))
}

func asideName(dir string, last uint64) string {
	name := fmt.Sprintf("%s.diverged-%d", dir, last)
	for i := 2; exists(name); i++ {
		name = fmt.Sprintf("%s.diverged-%d-%d", dir, last, i)
	}
	return name
}

// makeReset makes the new directory and returns the last index of the old log.
func makeReset(dir, next string) (last uint64, err error) {
	if err := os.RemoveAll(next); err != nil {
		return 0, err
	}
	old, err := openLog(filepath.Join(dir, logFile))
	if err != nil {
		return 0, err
	}
	defer old.Close()
	if last, err = old.LastIndex(); err != nil {
		return 0, err
	}
	last = max(last, newestCheckpoint(filepath.Join(dir, checkpointsDir)))
	return last, makeEmpty(next, func(log *raftboltdb.BoltStore) error { return copyPromises(log, old) })
}

// newestCheckpoint returns the highest index in the names TERM-INDEX-TIME, or 0.
func newestCheckpoint(dir string) (newest uint64) {
	entries, _ := os.ReadDir(filepath.Join(dir, "snapshots"))
	for _, e := range entries {
		if parts := strings.Split(e.Name(), "-"); len(parts) == 3 {
			if i, err := strconv.ParseUint(parts[1], 10, 64); err == nil {
				newest = max(newest, i)
			}
		}
	}
	return newest
}

// copyPromises copies raft's term and vote, and the epoch of the cluster.
func copyPromises(to, from *raftboltdb.BoltStore) error {
	for _, key := range []string{"CurrentTerm", voteTermKey, voteCandidateKey, string(epochKey)} {
		v, err := from.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue
		}
		if err == nil {
			err = to.Set([]byte(key), v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
