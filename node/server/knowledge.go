package server

import (
	"net/http"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// localStateView is what this node knows of the cluster without a leader. After a restart, raft applies nothing beyond its last checkpoint until
// there is a leader, so the journal may be newer.
type localStateView struct {
	fsm     *raftfsm.Node
	journal journal.File
	recall  func() *state.State // returns the newer of the journal's and raft's State; if nil, only raft's State is used
}

// State returns the newest committed State that this node has.
func (k *localStateView) State() *state.State {
	if k.recall == nil {
		return k.fsm.State()
	}
	return k.recall()
}

// lastLeaderContact returns when raft last heard a leader; zero if not since the agent started.
func (k *localStateView) lastLeaderContact() time.Time {
	if ago := k.fsm.Stats().LeaderContact; ago >= 0 {
		return time.Now().Add(-ago)
	}
	return time.Time{}
}

// lastKnownCurrentAt returns the last time at which State is known to have been current; zero if there is none.
func (k *localStateView) lastKnownCurrentAt() time.Time {
	var at time.Time
	if !k.State().Newer(k.fsm.State()) && k.fsm.Err() == nil { // contact with a leader proves that State is current only if raft's State is not behind the journal
		if k.fsm.Leader() != "" {
			return time.Now()
		}
		at = k.lastLeaderContact()
	}
	if info, err := os.Stat(string(k.journal)); err == nil && info.ModTime().After(at) {
		return info.ModTime()
	}
	return at
}

// isStale reports whether this node's State may be outdated, because it receives no new Raft log entries.
func (k *localStateView) isStale() bool { return k.fsm.Leader() == "" || k.fsm.Err() != nil }

// hasNoState reports whether the node has nothing to report: neither a cluster State nor a fault of its own.
func (k *localStateView) hasNoState() bool { return k.State().Cluster.ID == "" && k.fsm.Err() == nil }

var errNoClusterState = &api.Error{Code: api.CodeNoQuorum, Message: "this node does not know the state of the cluster yet: it has no saved copy (journal), and has not heard from a leader",
	Hint: "Start more than half of the voting nodes (voters), or ask another node."}

// handlerWithStaleHeader wraps a handler that returns a list from the local State. A JSON list has no field for staleness, so a header reports it.
func (k *localStateView) handlerWithStaleHeader(answer func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		handle(func(r *http.Request) (any, error) {
			if k.hasNoState() {
				return nil, errNoClusterState
			}
			v, err := answer(r)
			if err == nil && k.isStale() {
				w.Header().Set(api.StaleHeader, k.lastKnownCurrentAt().UTC().Format(time.RFC3339))
			}
			return v, err
		})(w, r)
	}
}
