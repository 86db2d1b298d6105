package raftfsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// ApplyFunc returns the State after one log entry. It must be total and deterministic: see state.Apply.
type ApplyFunc func(s *state.State, index uint64, cmds []state.Command) (*state.State, []state.Result)

// errOtherTerm answers an entry that was proposed for one term and came into the log in another.
var errOtherTerm = errors.New("the log entry was proposed for another raft term")

// machine applies entries to State. Entries come from raft's log or from another server's feed (follow.go); both have
// the same history. Only raft's own goroutine calls ApplyBatch, Snapshot and Restore. While a node becomes a raft
// server, either source may be ahead. State is always the newer of the two, so it never goes back.
type machine struct {
	apply ApplyFunc
	log   *slog.Logger
	every uint64 // entries between two comparisons of digests
	// applied is called with the index up to which raft's log was applied. Optional.
	applied func(index uint64)

	fromLog   atomic.Pointer[logState]    // State according to raft's own log; never nil
	compareAt atomic.Pointer[state.State] // the last State of fromLog whose index passed a multiple of every; nil = none yet
	// comparedBefore is the previous compareAt, kept for servers that lag a little.
	comparedBefore atomic.Pointer[state.State]
	newCompareAt   chan struct{} // capacity 1: compareAt has changed

	mu     sync.Mutex                  // held while state is replaced
	state  atomic.Pointer[state.State] // never nil
	failed atomic.Pointer[failure]
	stop   chan struct{} // closed when failed is set

	configIndex atomic.Uint64 // log index of the last configuration applied; 0 = not known

	changes notifier // of State and of the raft configuration
	config  notifier // of the raft configuration alone
}

// logState is the State that results from raft's own log.
type logState struct {
	state *state.State
	base  uint64 // index of the State that was restored from the last checkpoint
	from  uint64 // log index of the first entry applied since; 0 = none
}

// failure is the reason why nothing is applied any more: a *MustUpgradeError or a *DivergedError.
type failure struct{ err error }

func newMachine(apply ApplyFunc, every uint64, log *slog.Logger) *machine {
	m := &machine{apply: apply, every: every, log: log, stop: make(chan struct{}), newCompareAt: make(chan struct{}, 1)}
	m.state.Store(&state.State{})
	m.fromLog.Store(&logState{state: m.state.Load()})
	m.changes.init()
	m.config.init()
	return m
}

// err returns why nothing is applied any more, or nil.
func (m *machine) err() error {
	if f := m.failed.Load(); f != nil {
		return f.err
	}
	return nil
}

// ApplyBatch applies entries in log order and publishes the State once. The answer to a command entry is a
// []state.Result, or an error that says why it changed nothing.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	first := m.fromLog.Load()
	s, config := first.state, false
	for i, l := range logs {
		switch l.Type {
		case raft.LogConfiguration:
			m.configIndex.Store(l.Index)
			config = true
		case raft.LogCommand:
			s, answers[i] = m.entry(s, l)
		}
	}
	if s != first.state || first.from == 0 {
		m.fromLog.Store(&logState{state: s, base: first.base, from: cmp.Or(first.from, logs[0].Index)})
	}
	if s != first.state {
		m.publish(s)
	}
	if config {
		m.config.tell()
		m.changes.tell()
	}
	if m.applied != nil {
		m.applied(logs[len(logs)-1].Index)
	}
	return answers
}

// Apply completes raft.FSM; raft does not call it on a raft.BatchingFSM.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

func (m *machine) entry(s *state.State, l *raft.Log) (*state.State, any) {
	if inOtherTerm(l) {
		return s, errOtherTerm
	}
	next, results, err := m.next(s, l.Index, l.Data)
	if err != nil {
		return s, err
	}
	if m.every > 0 && next.Index/m.every != s.Index/m.every {
		m.comparedBefore.Store(m.compareAt.Swap(next))
		wait.Wake(m.newCompareAt)
	}
	return next, results
}

// next returns the State after an entry. An error is final: nothing is applied after it.
func (m *machine) next(s *state.State, index uint64, entry []byte) (*state.State, []state.Result, error) {
	if err := m.err(); err != nil {
		return nil, nil, err
	}
	next, results, must := m.safeApply(s, index, entry)
	if must == nil && next.Version > state.StateVersion {
		must = &codec.MustUpgradeError{Index: index, What: fmt.Sprintf("State of version %d", next.Version)}
	}
	if must != nil {
		m.fail(must)
		return nil, nil, must
	}
	return next, results, nil
}

// safeApply decodes and applies an entry. A decoding error and a panic in apply both return a *MustUpgradeError: this
// binary stops applying, and another version may continue.
func (m *machine) safeApply(s *state.State, index uint64, entry []byte) (next *state.State, results []state.Result, err *codec.MustUpgradeError) {
	defer func() {
		if p := recover(); p != nil {
			err = &codec.MustUpgradeError{Index: index, What: "the entry cannot be applied", Err: fmt.Errorf("panic: %v", p)}
		}
	}()
	cmds, derr := codec.DecodeCommands(entry)
	if errors.As(derr, &err) {
		err.Index = index
		return nil, nil, err
	}
	if derr != nil {
		return nil, nil, &codec.MustUpgradeError{Index: index, What: "the entry cannot be decoded", Err: derr}
	}
	next, results = m.apply(s, index, cmds)
	return next, results, nil
}

// fail stops applying for the life of the process.
func (m *machine) fail(err error) {
	if m.failed.CompareAndSwap(nil, &failure{err}) {
		m.log.Error("this node has stopped applying the raft log", "error", err)
		close(m.stop)
	}
}

// publish makes s the State, unless the present one is newer.
func (m *machine) publish(s *state.State) {
	m.mu.Lock()
	newer := s.Newer(m.state.Load())
	if newer {
		m.state.Store(s)
	}
	m.mu.Unlock()
	if newer {
		m.changes.tell()
	}
}

var errGap = errors.New("entries are missing")

// follow applies an entry of a feed, which must come right after the State of index prev.
func (m *machine) follow(prev, index uint64, entry []byte) error {
	s := m.state.Load()
	switch {
	case index <= s.Index:
		return nil // already applied from raft's log
	case prev != s.Index:
		return fmt.Errorf("%w: entry %d follows %d, but the cluster state is at entry %d", errGap, index, prev, s.Index)
	}
	next, _, err := m.next(s, index, entry)
	if err == nil {
		m.publish(next)
	}
	return err
}

// Snapshot only keeps the pointer, because a State is immutable. It fails once the machine has stopped: raft would
// label the checkpoint with an index that State has not reached.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.err(); err != nil {
		return nil, err
	}
	return checkpoint{m.fromLog.Load().state}, nil
}

// Restore replaces the State by a checkpoint, found on disk at start or sent by the leader.
func (m *machine) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }()
	s, err := codec.ReadState(r)
	if must := (*codec.MustUpgradeError)(nil); errors.As(err, &must) {
		m.fail(must)
	}
	if err != nil {
		return err
	}
	m.configIndex.Store(0)
	m.fromLog.Store(&logState{state: s, base: s.Index})
	m.publish(s)
	m.config.tell()
	return nil
}

// checkpoint is a State that raft is about to write to disk.
type checkpoint struct{ s *state.State }

// Persist writes the checkpoint; raft cancels the sink on an error.
func (c checkpoint) Persist(sink raft.SnapshotSink) error { return codec.WriteState(sink, c.s) }

// Release has nothing to free.
func (c checkpoint) Release() {}

// stampTerm returns the extension of an entry that counts only in the term it was proposed for.
func stampTerm(term uint64) []byte { return binary.BigEndian.AppendUint64(nil, term) }

// inOtherTerm reports whether an entry was proposed for one term but written in another. The caller then ignores it.
func inOtherTerm(l *raft.Log) bool {
	term, stamped := stampedTerm(l.Extensions)
	return stamped && term != l.Term
}

func stampedTerm(ext []byte) (uint64, bool) {
	if len(ext) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(ext), true
}

// notifier wakes all goroutines that wait for a change. It carries no data: a woken goroutine reads the whole State
// again.
type notifier struct {
	mu      sync.Mutex
	changed chan struct{}          // closed at the next change
	wakes   map[chan struct{}]bool // capacity 1 each
}

func (n *notifier) init() { n.changed, n.wakes = make(chan struct{}), map[chan struct{}]bool{} }

func (n *notifier) tell() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.changed = make(chan struct{})
	for w := range n.wakes {
		wait.Wake(w)
	}
}

func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *notifier) watch() (<-chan struct{}, func()) {
	w := make(chan struct{}, 1)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wakes[w] = true
	return w, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.wakes, w)
	}
}
