// Package cluster is how the parts of a node reach the rest of the cluster: they read State, propose commands, and call other nodes.
package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// Client is one node's access to the cluster.
type Client struct {
	Self, Name string // the id and the name of this node
	Raft       *raftfsm.Node
	Replica    Replica
	Mesh       *mesh.Mesh
	Peers      *rpc.Client

	// These make calls to other nodes. Up skips the nodes that are down, and Present all that cannot be expected to answer promptly.
	All, Up, Present rpc.Cluster

	journal journal.File
	recall  func() *state.State // returns the newer of the journal's and raft's State
}

// New returns the Client of a node. recall is as in journal.File.Recall.
func New(self, name string, replica Replica, m *mesh.Mesh, peers *rpc.Client, saved journal.File, recall func() *state.State) *Client {
	c := &Client{Self: self, Name: name, Raft: replica.Node, Replica: replica, Mesh: m, Peers: peers, journal: saved, recall: recall}
	c.All = rpc.Cluster{Self: self, Peers: peers, Raft: replica, AsError: AsError, QueryTimeout: c.QueryTimeout, Name: func(id string) string { return recall().NodeName(id) }}
	c.Up, c.Present = c.All.Skipping(c.skipReasonIfDown), c.All.Skipping(c.WhyUnresponsive)
	return c
}

// State returns the newest committed State that this node has, even without a leader. After a restart, raft applies nothing beyond its last
// checkpoint until there is a leader, so the journal may be newer.
func (c *Client) State() *state.State { return c.recall() }

// LastLeaderContact returns when raft last heard a leader; zero if not since the agent started.
func (c *Client) LastLeaderContact() time.Time {
	if ago := c.Raft.Stats().LeaderContact; ago >= 0 {
		return time.Now().Add(-ago)
	}
	return time.Time{}
}

// LastKnownCurrentAt returns the last time at which State is known to have been current; zero if there is none.
func (c *Client) LastKnownCurrentAt() time.Time {
	var at time.Time
	if !c.State().Newer(c.Raft.State()) && c.Raft.Err() == nil { // contact with a leader proves that State is current only if raft's State is not behind the journal
		if c.Raft.Leader() != "" {
			return time.Now()
		}
		at = c.LastLeaderContact()
	}
	if info, err := os.Stat(string(c.journal)); err == nil && info.ModTime().After(at) {
		return info.ModTime()
	}
	return at
}

// IsStale reports whether this node's State may be outdated, because it receives no new Raft log entries.
func (c *Client) IsStale() bool { return c.Raft.Leader() == "" || c.Raft.Err() != nil }

// HasNoState reports whether the node has nothing to report: neither a cluster State nor a fault of its own.
func (c *Client) HasNoState() bool { return c.State().Cluster.ID == "" && c.Raft.Err() == nil }

// Replica is this node's copy of State.
type Replica struct {
	*raftfsm.Node
	Disk *disk.Watch
}

// Read returns State as new as the leader's. If it fails while this node's disk is sick, the error names the disk.
func (r Replica) Read(ctx context.Context) (*state.State, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second+min(r.Slack(), maxQueryTimeoutExtension))
	defer cancel()
	s, err := r.Node.Read(ctx)
	if sick := r.Disk.Sick(); err != nil && sick != "" {
		return nil, &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("this node cannot keep up with the cluster: %s (%v)", sick, err), Hint: "Ask another node."}
	}
	return s, err
}

// Read is Replica.Read.
func (c *Client) Read(ctx context.Context) (*state.State, error) { return c.Replica.Read(ctx) }

// Propose proposes a command from any node, and returns its refusal as an error. It waits until this node's State
// has the change, so that the next request to this node sees it.
func (c *Client) Propose(ctx context.Context, cmd state.Command) error {
	return c.ProposeTogether(ctx, cmd)
}

// ProposeTogether puts commands into one entry, and returns the result of the last.
func (c *Client) ProposeTogether(ctx context.Context, cmds ...state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, c.Raft.CommitTimeout(10*time.Second))
	defer cancel()
	res, err := c.Raft.Propose(ctx, cmds...)
	if err != nil {
		return err
	}
	c.AwaitIndex(ctx, res[0].Index)
	return res[len(res)-1].Err()
}

// AwaitIndex gives this node's State a moment to reach an index. If it does not, the request has succeeded all the
// same.
func (c *Client) AwaitIndex(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second+c.Raft.Slack())
	defer cancel()
	_, _ = c.Raft.Wait(ctx, index)
}

// Voters returns the ids of the raft voters, sorted.
func (c *Client) Voters() []string {
	var ids []string
	for _, s := range c.Raft.Servers() {
		if s.Voter {
			ids = append(ids, s.ID)
		}
	}
	slices.Sort(ids)
	return ids
}
