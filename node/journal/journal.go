// Package journal keeps the newest State that a node knows to be committed, in a file beside raft's. After a restart
// raft does not know which entries of its log are committed until there is a leader.
//
// With its journal, a node without a quorum can start the services that need no lease, for example after a power cut. A
// cluster that has lost its log is rebuilt from the newest journal.
package journal

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// In returns the journal of the node that has this data directory.
func In(dataDir string) File { return File(filepath.Join(dataDir, "journal.state")) }

const (
	quiet = time.Second      // without a change before State is written, so that a deployment is a few writes
	late  = 10 * time.Second // after which it is written although changes go on
	share = 100              // writing takes at most 1/share of the time

	urgentShare = 10 // of the pause lies between two writes, even if a boot needs the second

	maxPause = 30 * time.Second // between writes, however slow the last one was
)

// File is the path of a journal: a checkpoint of State as raftfsm writes them, which ends with its checksum.
type File string

// Read returns the State in the journal. The error is fs.ErrNotExist if none was written yet.
func (f File) Read() (*state.State, error) {
	r, err := os.Open(string(f))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	s, err := codec.ReadState(r)
	if err != nil {
		return nil, fmt.Errorf("read journal %s: %w", f, err)
	}
	return s, nil
}

// Write replaces the State in the journal.
func (f File) Write(s *state.State) error {
	return durable.Replace(string(f), 0o600, func(w *os.File) error { return codec.WriteState(w, s) })
}

// Replica is this node's copy of State.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
}

// Keep keeps the journal up to date until ctx ends. It writes the last changes before it returns.
func (f File) Keep(ctx context.Context, r Replica, log *slog.Logger) error {
	changed, stop := r.Watch()
	defer stop()
	durable.Sweep(string(f))
	written, pause := &state.State{}, quiet
	if s, err := f.Read(); err == nil {
		written = s
	}
	for last := false; !last; {
		if last = ctx.Err() != nil; !r.State().Newer(written) {
			wait.Until(ctx, time.Time{}, changed)
			continue
		}
		awaitDue(ctx, r, changed, written, pause)
		began, s := time.Now(), r.State()
		if err := f.Write(s); err != nil {
			log.Warn("writing the journal, this node's copy of the cluster state, failed", "err", err)
			wait.For(ctx, late)
			continue
		}
		written, pause = s, min(max(quiet, share*time.Since(began)), maxPause)
		wait.For(ctx, pause/urgentShare)
	}
	return nil
}

// awaitDue is awaitQuiet, but ends as soon as a boot would go differently than by the written State. The power may fail
// right after a person was told that a deployment has settled.
func awaitDue(ctx context.Context, r Replica, changed <-chan struct{}, written *state.State, pause time.Duration) {
	ctx, due := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer due()
	watch.Go(func() {
		defer due()
		for ctx.Err() == nil && !settledAnew(r.State(), written) {
			wait.Until(ctx, time.Time{}, changed)
		}
	})
	awaitQuiet(ctx, r, pause)
}

// settledAnew reports whether a system has settled since the written State, or leases have changed while all is settled.
func settledAnew(s, written *state.State) bool {
	for name, sys := range s.Systems.Refs("") {
		if sys.Settled != written.Systems.At(name).Settled {
			return true
		}
	}
	return s.Leases != written.Leases && s.Unsettled.Len() == 0
}

// awaitQuiet waits until State has not changed for a while, or until it has to be written anyway.
func awaitQuiet(ctx context.Context, r Replica, pause time.Duration) {
	end := time.Now().Add(max(late, pause))
	for ctx.Err() == nil && time.Now().Before(end) {
		before := r.State().Index
		if wait.For(ctx, pause); r.State().Index == before {
			return
		}
	}
}
