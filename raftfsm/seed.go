package raftfsm

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/raftfsm/diskwatch"
	"github.com/isonomia-mesh/isonomia/raftfsm/logbridge"
)

// Seed creates a raft directory whose only server is id and whose State is s. The cluster continues in the epoch of s,
// without any later entries of a lost log. dir must not exist; it is created atomically.
func Seed(dir, id string, s *state.State) error {
	return seed(dir, func(work string) error { return seedInto(work, id, s) })
}

// seed lets fill make a directory beside dir, and renames it to dir.
func seed(dir string, fill func(work string) error) (err error) {
	if exists(dir) {
		return fmt.Errorf("seed %s: %w", dir, os.ErrExist)
	}
	work := dir + ".tmp"
	if err := os.RemoveAll(work); err != nil {
		return fmt.Errorf("seed %s: %w", dir, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("seed %s: %w", dir, err), os.RemoveAll(work))
		}
	}()
	if err := fill(work); err != nil {
		return err
	}
	if err := os.Rename(work, dir); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(dir)); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	return nil
}

// seedTerm is the term of the first entry after the State. Servers with a higher term are of another epoch.
const seedTerm = 1

func seedInto(dir, id string, s *state.State) error {
	quiet := slog.New(slog.DiscardHandler)
	st, err := openStores(dir, diskwatch.New(LAN().Election, nil, quiet), logbridge.New(quiet))
	if err != nil {
		return err
	}
	_, trans := raft.NewInmemTransport("") // only used to encode addresses
	defer func() { _ = trans.Close() }()
	servers := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
	err = errors.Join(st.bolt.SetUint64([]byte("CurrentTerm"), seedTerm), st.bolt.SetUint64(epochKey, max(s.Cluster.Epoch, 1)), st.bolt.SetUint64(wholeKey, 1))
	var sink raft.SnapshotSink
	if err == nil {
		sink, err = st.checkpoints.Create(raft.SnapshotVersionMax, s.Index, seedTerm, servers, s.Index, trans)
	}
	if err == nil {
		if err = codec.WriteState(sink, s); err != nil {
			_ = sink.Cancel()
		} else {
			err = sink.Close() // syncs the file and its directory
		}
	}
	return errors.Join(err, st.close(), durable.SyncDir(dir))
}

// Empty reports whether this node has neither a raft log nor a State from one. An empty node is waiting to be added to a
// cluster, is a follower, or has lost its log.
func (n *Node) Empty() bool {
	return n.raft.LastIndex() == 0 && n.machine.fromLog.Load().state.Index == 0 && len(n.configuration()) == 0
}
