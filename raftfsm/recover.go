package raftfsm

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file helps to recover a cluster that has lost the majority of its voters. An entry that survives in only one log
// may have been committed with the lost servers, and acknowledged. So recovery uses the whole log, not only the part
// that this server knows to be committed.

// LogEnd describes the end of a server's log.
type LogEnd struct {
	Epoch  uint64   `json:"epoch"`  // of the cluster; 0: there is no log
	Term   uint64   `json:"term"`   // of the last entry
	Index  uint64   `json:"index"`  // of the last entry
	Voters []string `json:"voters"` // ids, by the newest configuration in the log
	Whole  bool     `json:"whole"`  // the server may vote: see voteGuard
}

// Reaches reports whether l is more up to date than beyond, by epoch and then as raft compares logs in elections.
func (l LogEnd) Reaches(beyond LogEnd) bool {
	switch {
	case l.Epoch != beyond.Epoch:
		return l.Epoch > beyond.Epoch
	case l.Term != beyond.Term:
		return l.Term > beyond.Term
	}
	return l.Index > beyond.Index
}

// LogEnd returns the end of this server's log.
func (n *Node) LogEnd() LogEnd {
	if n.Empty() {
		return LogEnd{}
	}
	l := LogEnd{Epoch: n.epoch.own.Load(), Whole: n.votes.isWhole()}
	l.Term, l.Index = lastEntry(n.raft)
	for _, s := range n.configuration() {
		if s.Suffrage == raft.Voter {
			l.Voters = append(l.Voters, string(s.ID))
		}
	}
	return l
}

// lastEntry returns the term and index of a server's last entry, or of its checkpoint if that is newer.
func lastEntry(r *raft.Raft) (term, index uint64) {
	stats := r.Stats() // raft exposes these terms nowhere else
	number := func(key string) (v uint64) { v, _ = strconv.ParseUint(stats[key], 10, 64); return v }
	term, index = number("last_log_term"), number("last_log_index")
	if at := number("last_snapshot_index"); at > index {
		return number("last_snapshot_term"), at
	}
	return term, index
}

// Tail holds the States that result from a server's log.
type Tail struct {
	End       *state.State // after the last entry, committed or not
	Committed uint64       // index of the State that this server knows to be committed
	At        *state.State // at the requested index, if the log has that entry beyond Committed; else nil
}

// ErrChanging means that the log changed while it was read, or that there is a leader.
var ErrChanging = errors.New("the raft log is still changing, so the cluster has a leader")

// Tail returns the State after all entries of this server's log, committed or not. It is for servers without a leader.
// Errors: a *MustUpgradeError, ErrDamaged, ErrChanging.
func (n *Node) Tail(at uint64) (Tail, error) {
	line, last := n.machine.fromLog.Load(), n.raft.LastIndex()
	t, err := n.tail(line.state, at)
	if n.machine.fromLog.Load() != line || n.raft.LastIndex() != last || n.Leader() != "" {
		return t, fmt.Errorf("recovery is only for a cluster without a leader: %w", ErrChanging)
	}
	return t, err
}

func (n *Node) tail(s *state.State, at uint64) (Tail, error) {
	t := Tail{Committed: s.Index}
	first, err := n.stores.logs.FirstIndex()
	if err != nil {
		return t, err
	}
	for i := max(s.Index+1, first); i <= n.raft.LastIndex(); i++ {
		var e raft.Log
		if err := n.stores.logs.GetLog(i, &e); err != nil {
			return t, fmt.Errorf("read entry %d: %w", i, errors.Join(ErrDamaged, err))
		}
		if e.Type != raft.LogCommand || inOtherTerm(&e) {
			continue
		}
		next, _, must := n.machine.safeApply(s, i, e.Data)
		if must != nil {
			return t, must
		}
		if s = next; s.Index == at {
			t.At = s
		}
	}
	t.End = s
	return t, nil
}
