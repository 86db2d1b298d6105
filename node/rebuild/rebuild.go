// Package rebuild rebuilds a cluster that has lost the logs of a majority of its voters, and cannot go on by itself.
//
// One node asks all others what they have, and chooses the newest State. It restarts from that State as the only raft
// server, in a new epoch of the cluster. The other nodes set their old logs aside and are added like any member.
//
// Recover starts from a raft log, if one is left. Reconstruct starts from a journal, if none is.
package rebuild

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// FirstEpoch is the epoch of a cluster that was never rebuilt.
const FirstEpoch = 1

const (
	// epochStep bounds the random step to the next epoch. So concurrent recoveries on two sides of a partition get
	// different epochs, and the higher one wins when they meet.
	epochStep = 1 << 20
	// lostEntries is the number of indexes that the new log skips, so that none is used twice. Claims are compared by their index,
	// even outside the cluster. It assumes that no more entries than that were lost.
	lostEntries = 1 << 20
)

// Replica is this node's copy of State, as a raft server or as a follower.
type Replica interface {
	State() *state.State
	Leader() string // id of a node, "" without a leader
	Err() error     // why this node no longer applies the log
	LogEnd() raftfsm.LogEnd
	Tail(at uint64) (raftfsm.Tail, error)
	DiskStall() time.Duration
	Epochs() (own, seen uint64)
	Overtaken() <-chan struct{}
}

// Config is what a Rebuilder needs.
type Config struct {
	Dir     Dir
	Node    string // this node's id
	Name    string // and its name
	Replica Replica
	Journal journal.File
	Peers   *rpc.Client
	Members func() []string // ids of all nodes that were ever heard of
	// Authority returns the cluster with a CA whose key this node can open, and whether that is another one than before.
	Authority func(c state.Cluster, recoveryKey string) (_ state.Cluster, renewed bool, err error)
	Restart   func() // restarts the agent within its process, which installs the seed
	Emit      func(api.Event)
	Log       *slog.Logger
}

// Rebuilder reports this node's log and journal to others, and rebuilds the cluster from those of all nodes.
type Rebuilder struct {
	cfg Config

	mu     sync.Mutex // held while a raft directory is seeded
	seeded bool       // there is one
}

// New returns a Rebuilder that does nothing by itself before Run.
func New(cfg Config) *Rebuilder { return &Rebuilder{cfg: cfg} }

// begin lets the cluster go on from s, with this node as its only raft server, after a restart of the agent. s is not
// changed.
func (r *Rebuilder) begin(ctx context.Context, s *state.State, found surveys, recoveryKey, kind, message string) error {
	highest, _ := found.highestEpoch()
	next, err := r.inNewEpoch(s, highest, recoveryKey)
	if err != nil {
		return err
	}
	err = r.seedOnce(func() error {
		if err := raftfsm.Seed(r.cfg.Dir.seed(), r.cfg.Node, next); err != nil {
			return err
		}
		if err := r.stillLeaderless(ctx, found); err != nil {
			return errors.Join(err, os.RemoveAll(r.cfg.Dir.seed()))
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.cfg.Emit(api.Event{Kind: kind, Message: message})
	time.AfterFunc(100*time.Millisecond, r.cfg.Restart) // once the request is answered
	return nil
}

// inNewEpoch returns the State with which the cluster goes on, in an epoch beyond the highest that any node has met. With a new CA
// the tokens are gone, for they name the former one. Members know each other by their keys, and get new certificates.
func (r *Rebuilder) inNewEpoch(s *state.State, highest uint64, recoveryKey string) (*state.State, error) {
	if node, member := s.Nodes.Get(r.cfg.Node); !member || node.Left {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is not a member according to the newest cluster state", r.cfg.Name), Hint: "Run this on a node that is a member."}
	}
	next := *s
	node := s.Nodes.At(r.cfg.Node)
	node.Server = true // the only raft server must be a manager, even if it was a worker
	node.Systems = nil
	next.Nodes = next.Nodes.Set(node.ID, node)
	cluster, renewed, err := r.cfg.Authority(s.Cluster, recoveryKey)
	if err != nil {
		return nil, err
	}
	if next.Cluster = cluster; renewed {
		next.Tokens = state.Table[state.Token]{}
	}
	next.APITokens = s.MetricsTokens() // the lost entries may have revoked some
	next.Cluster.Epoch = max(s.Cluster.Epoch, highest) + 1 + rand.Uint64N(epochStep)
	next.Index += lostEntries
	for key, l := range s.Leases.All() { // a lost sole voter cannot shorten its leases; the person says that it is off
		if l.Holder != "" && l.Holder != node.ID && l.Wanted.Term > 0 {
			l.Term = min(l.Term, l.Wanted.Term)
			next.Leases = next.Leases.Set(key, l)
		}
	}
	return next.WithUnprovenReplicas(), nil
}

// closed returns the secrets that managers cannot read any more once the cluster goes on from s. It also returns the services
// whose snapshots they cannot read. A wrong recovery key is an error.
func (r *Rebuilder) closed(s *state.State, recoveryKey string) (names, services []string, err error) {
	_, renewed, err := r.cfg.Authority(s.Cluster, recoveryKey)
	if err != nil {
		return nil, nil, &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: "Give the file of the newest recovery key, or continue without the key: see isonomia recover --help."}
	}
	if !renewed {
		return nil, nil, nil
	}
	for key := range s.Secrets.All() {
		names = append(names, key)
	}
	for component := range s.Keys.All() {
		system, service, _ := state.SplitCustodyKey(component)
		services = append(services, system+"/"+service)
	}
	return names, slices.Compact(services), nil
}

// seedOnce makes the directory for the restart, once in a life of the agent.
func (r *Rebuilder) seedOnce(seed func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seeded {
		return &api.Error{Code: api.CodeConflict, Message: "this node is already restarting with a rebuilt cluster state", Hint: "Check again in a moment."}
	}
	if err := seed(); err != nil {
		return err
	}
	r.seeded = true
	return nil
}

// Run waits until another node has rebuilt the cluster in a newer epoch. Then it restarts the agent, which rejoins with
// an empty log.
func (r *Rebuilder) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-r.cfg.Replica.Overtaken():
	}
	for ctx.Err() == nil {
		own, seen := r.cfg.Replica.Epochs()
		// Without its log, this node knows the members by the journal alone. Raft's State may be older, or empty.
		known, _ := r.Known() // raft's State does for a damaged journal
		err := r.cfg.Journal.Write(known)
		if err == nil {
			err = r.seedOnce(func() error { return raftfsm.SeedEmpty(r.cfg.Dir.empty(), seen) })
		}
		if err == nil {
			r.cfg.Log.Warn("the cluster was rebuilt without this node's Raft log: the node rejoins with an empty log", "epoch", seen, "own", own)
			r.cfg.Emit(api.Event{Kind: "overtaken", Message: fmt.Sprintf("the cluster was rebuilt while this node was disconnected: its raft log, up to entry %d, is set aside, and the node rejoins the cluster", r.cfg.Replica.LogEnd().Index)})
			r.cfg.Restart()
			return nil
		}
		r.cfg.Log.Warn("the cluster was rebuilt without this node's Raft log, and the node cannot rejoin yet", "err", err)
		wait.For(ctx, 5*time.Second)
	}
	return nil
}
