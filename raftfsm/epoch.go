package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// A cluster gets a new epoch when it is rebuilt without a majority of its voters, or without any log. A raft directory
// belongs to one epoch, which is stored before its first entry. Servers of different epochs exchange only their epoch
// numbers, because raft does not cover two configurations that each have a majority. A server that sees a higher epoch
// is overtaken: it sets its data aside and joins the new cluster empty. A server without entries sends its epoch only
// to servers of the same epoch. Otherwise other servers would set aside a log that it cannot replace.
//
// (The epochs of nodes and of claims, in State, are unrelated.)

// epochKey is the key of the directory's epoch in the stable store.
var epochKey = []byte("ClusterEpoch")

// EpochError means that two raft servers belong to different epochs of the cluster.
type EpochError struct{ Own, Other uint64 }

func (e *EpochError) Error() string {
	if e.Other > e.Own {
		return fmt.Sprintf("the cluster was rebuilt without this server: the cluster has epoch %d, this server has epoch %d", e.Other, e.Own)
	}
	return fmt.Sprintf("the other server has cluster epoch %d, this server has epoch %d", e.Other, e.Own)
}

// epoch holds the cluster epoch of this node's raft directory.
type epoch struct {
	store func(of uint64) error
	raft  *atomic.Pointer[raft.Raft] // nil until it has started
	own   atomic.Uint64              // 0 while the directory is empty
	least atomic.Uint64              // lowest epoch that an empty directory accepts: the highest one heard of

	mu     sync.Mutex    // held while own is written
	higher chan struct{} // closed when a higher epoch was seen
	seen   uint64        // that higher epoch; guarded by mu
}

// openEpoch reads the epoch. If an old version stored none, the epoch is that of the checkpoint, or 1.
func openEpoch(s *stores, r *atomic.Pointer[raft.Raft]) (*epoch, error) {
	e := &epoch{raft: r, higher: make(chan struct{}), store: func(of uint64) error {
		return s.stable.Disk.Do(func() error { return s.bolt.SetUint64(epochKey, of) })
	}}
	own, err := s.number(epochKey)
	if err != nil {
		return nil, err
	}
	if own == 0 {
		if own, err = s.oldEpoch(); err == nil && own != 0 {
			err = s.bolt.SetUint64(wholeKey, 1) // such a version did not store this key either
		}
	}
	if err == nil && own != 0 {
		err = e.adopt(own)
	}
	return e, err
}

// number returns a number from the stable store, or 0.
func (s *stores) number(key []byte) (uint64, error) {
	v, err := s.bolt.GetUint64(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return v, err
}

func (s *stores) oldEpoch() (uint64, error) {
	list, err := s.checkpoints.List()
	if err != nil {
		return 0, err
	}
	if len(list) > 0 {
		_, r, err := s.checkpoints.Open(list[0].ID)
		if err != nil {
			return 0, err
		}
		defer r.Close()
		st, err := codec.ReadState(r)
		if err != nil {
			return 1, nil //nolint:nilerr // raft says what is wrong with it, or takes the one before
		}
		return max(st.Cluster.Epoch, 1), nil
	}
	last, err := s.logs.LastIndex()
	return min(last, 1), err
}

// adopt sets the directory's epoch, and returns once it is on disk.
func (e *epoch) adopt(of uint64) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch own := e.own.Load(); {
	case own == of:
		return nil
	case own != 0:
		return &EpochError{own, of}
	}
	if err := e.store(of); err != nil {
		return fmt.Errorf("store the cluster's epoch: %w", err)
	}
	e.own.Store(of)
	return nil
}

// meet returns nil if another server's epoch equals this one. An empty directory adopts the other server's epoch.
func (e *epoch) meet(of uint64) error {
	own := e.own.Load()
	if least := e.least.Load(); own == 0 && of != 0 {
		if of < least {
			return &EpochError{least, of}
		}
		return e.adopt(of)
	}
	e.hear(of)
	if own != of {
		return &EpochError{own, of}
	}
	return nil
}

// empty reports whether the directory has no entries.
func (e *epoch) empty() bool {
	r := e.raft.Load()
	return r == nil || r.LastIndex() == 0
}

// hear records that some node has a State or a log of the given epoch.
func (e *epoch) hear(of uint64) {
	for least := e.least.Load(); of > least && !e.least.CompareAndSwap(least, of); least = e.least.Load() {
	}
	own := e.own.Load()
	if own == 0 || of <= own {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.seen == 0 {
		close(e.higher)
	}
	e.seen = max(e.seen, of)
}

// Overtaken is closed once this server has seen that the cluster goes on in a higher epoch. The caller then closes the
// node and opens another in a directory made by SeedEmpty.
func (n *Node) Overtaken() <-chan struct{} { return n.epoch.higher }

// Epochs returns the cluster epoch of this node's raft directory, and the highest later epoch that the node has seen. 0
// means none.
func (n *Node) Epochs() (own, seen uint64) {
	n.epoch.mu.Lock()
	defer n.epoch.mu.Unlock()
	return n.epoch.own.Load(), n.epoch.seen
}

// SeedEmpty creates an empty raft directory that accepts only entries of the given epoch. dir must not exist; it is
// created atomically.
func SeedEmpty(dir string, of uint64) error {
	return seed(dir, func(work string) error {
		return makeEmpty(work, func(log *raftboltdb.BoltStore) error { return log.SetUint64(epochKey, of) })
	})
}

// makeEmpty creates a raft directory without entries, and calls fill to write its stable store.
func makeEmpty(dir string, fill func(log *raftboltdb.BoltStore) error) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	log, err := openLog(filepath.Join(dir, logFile))
	if err != nil {
		return err
	}
	return errors.Join(fill(log), log.Close(), durable.SyncDir(dir))
}

// epochHello is the first byte that each side of a raft stream sends, before its epoch.
const epochHello = 0xe1

const epochHelloBytes = 1 + 8

func (e *epoch) hello() []byte {
	return binary.BigEndian.AppendUint64([]byte{epochHello}, e.own.Load())
}

// readHello reads the other side's epoch, and returns an error if it differs.
func (e *epoch) readHello(r io.Reader) error {
	var b [epochHelloBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return err
	}
	if b[0] != epochHello {
		return fmt.Errorf("the raft server at the other end is of an older version: it does not report its cluster epoch")
	}
	return e.meet(binary.BigEndian.Uint64(b[1:]))
}
