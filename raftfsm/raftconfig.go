package raftfsm

import (
	"errors"
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var errRaftConfigFieldMissing = errors.New("cannot find the internal configuration field in this version of hashicorp/raft")

// liveConfig returns the private field from which a running raft loads its raft.Config at each use.
//
// raft.ReloadConfig writes the same field, but cannot change the leader lease, and refuses a heartbeat timeout below it. With it, a cluster tuned to
// fail over in half a second could never keep a leader across round trips of 250 ms. Safety does not depend on these timeouts: see provenState.
func liveConfig(r *raft.Raft) (*atomic.Value, error) {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return nil, errRaftConfigFieldMissing
	}
	live := (*atomic.Value)(field.Addr().UnsafePointer())
	if _, ok := live.Load().(raft.Config); !ok {
		return nil, errRaftConfigFieldMissing
	}
	return live, nil
}
