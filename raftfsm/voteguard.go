package raftfsm

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A server votes only for candidates that have every entry that it acknowledged. A server whose directory was lost has
// forgotten those entries, and could help to elect a leader that lacks committed ones. So a server with a new directory
// neither casts nor asks for votes until it is up to date. It is up to date once it has applied an entry of the term in
// which it first heard a leader. That leader had every entry committed before. A newly added server catches up before
// it becomes a voter anyway.

// wholeKey marks, in the stable store, a directory that a leader has brought up to date.
var wholeKey = []byte("Whole")

var errForgotten = errors.New("this raft server is new or has lost its log, and does not vote until a leader has brought it up to date")

// voteGuard knows whether this server may vote.
type voteGuard struct {
	whole atomic.Bool
	store func() error
	logs  raft.LogStore
	raft  *atomic.Pointer[raft.Raft] // nil until it has started
	heard atomic.Uint64              // term in which it first heard a leader; 0 = it has not
}

func openVoteGuard(s *stores, r *atomic.Pointer[raft.Raft]) (*voteGuard, error) {
	m := &voteGuard{logs: s.logs, raft: r, store: func() error {
		return s.stable.Disk.Do(func() error { return s.bolt.SetUint64(wholeKey, 1) })
	}}
	whole, err := s.number(wholeKey)
	m.whole.Store(whole != 0)
	return m, err
}

// hear notes a request of a leader.
func (m *voteGuard) hear(term uint64) {
	if !m.isWhole() {
		m.heard.CompareAndSwap(0, term)
	}
}

// isWhole reports whether this server has all entries that it may have acknowledged. The first true result is stored on disk.
func (m *voteGuard) isWhole() bool {
	if m.whole.Load() {
		return true
	}
	r, term := m.raft.Load(), m.heard.Load()
	return r != nil && term != 0 && m.appliedTerm(r) >= term && m.begin() == nil
}

// begin marks this server as up to date, on disk too. Bootstrap calls it directly: the first server has nothing to catch up with.
func (m *voteGuard) begin() error {
	if err := m.store(); err != nil {
		return err
	}
	m.whole.Store(true)
	return nil
}

// appliedTerm returns the term of the last entry applied, or 0 if it is not known yet.
func (m *voteGuard) appliedTerm(r *raft.Raft) uint64 {
	var e raft.Log
	at := r.AppliedIndex()
	if m.logs.GetLog(at, &e) == nil {
		return e.Term
	}
	if term, last := lastEntry(r); at == last {
		return term // of a checkpoint with no entries after it
	}
	return 0
}
