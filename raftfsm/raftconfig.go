package raftfsm

import (
	"errors"
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var errRaftConfig = errors.New("cannot find the internal configuration field in this version of hashicorp/raft")

// liveConfig returns the private field from which a running raft loads its raft.Config at each use.
//
// raft.ReloadConfig writes the same field, but cannot change the leader lease, and refuses a heartbeat timeout below
// it. So a raft that can fail over in half a second could never keep a leader across round trips of 250 ms. No safety
// depends on these timeouts: see provenState.
func liveConfig(r *raft.Raft) (*atomic.Value, error) {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return nil, errRaftConfig
	}
	live := (*atomic.Value)(field.Addr().UnsafePointer())
	if _, ok := live.Load().(raft.Config); !ok {
		return nil, errRaftConfig
	}
	return live, nil
}
