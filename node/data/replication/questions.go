package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/blocksum"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	checkpointTimeout = 10 * time.Minute
	// staleReplicationSessionAge is the minimum age of a session that is closed when its replica reports having no connection. A younger one may be new.
	staleReplicationSessionAge = 2 * time.Second
)

type peerRequestKind string

// Requests about a database server. A replica sends the first four to its primary.
const (
	askConnectionOffer peerRequestKind = "offer"
	askDataSize        peerRequestKind = "size"
	askCheckpoint      peerRequestKind = "checkpoint"
	askSwitchover      peerRequestKind = "switchover" // asks the primary to prepare for a switchover, and to write a checkpoint
	askConfirmShutdown peerRequestKind = "confirm"    // asks whether the replica has received the primary's shutdown record
	askDataPosition    peerRequestKind = "copy"       // asks how much data a node has; managers may also send this
)

// Requests that a mirror's primary sends to its replica.
const (
	askReserveSpace peerRequestKind = "reserve" // enlarge the replica's copy of the mirror to the given size
	askDeleteCopy   peerRequestKind = "retire"  // delete the replica's copy of the mirror, because no service's data is left on it
	askFlush        peerRequestKind = "flush"   // flush the replica's disk, so that its writes survive a power cut
	askChecksums    peerRequestKind = "sums"    // compute the block checksums of a part of the replica's disk
)

// Call is the RPC between the node of a database's or mirror's primary and the nodes of its replicas.
var Call = rpc.Call[Question, Answer]{Pattern: "POST /replication", From: rpc.Concerned}

// Question is the request of Call.
type Question struct {
	Kind      peerRequestKind `json:"kind"`
	Component string          `json:"component"`
	Detached  bool            `json:"detached,omitempty"` // the replica has no streaming connection
	Lineage   string          `json:"lineage,omitempty"`
	Shutdown  engine.Position `json:"shutdown,omitempty"`
	Size      int64           `json:"size,omitempty"`
	Part      blocksum.Part   `json:"part,omitzero"`
	Digest    []byte          `json:"digest,omitempty"` // hash of the sender's own checksums of Part
}

// Answer is the response of Call. Only the field that the Question asked for is set.
type Answer struct {
	Offer      engine.Offer     `json:"offer,omitzero"`
	Size       int64            `json:"size,omitempty"`
	Checkpoint engine.Position  `json:"checkpoint,omitempty"`
	Copy       state.ServerCopy `json:"copy,omitzero"`
	Mirror     MirrorOffer      `json:"mirror,omitzero"`
	Sums       blocksum.Sums    `json:"sums,omitempty"`
	SameSums   bool             `json:"same_sums,omitempty"` // the checksums match Question.Digest, so Sums is omitted
}

func (m *Manager) askPeer(ctx context.Context, node string, timeout time.Duration, q Question) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return rpc.Ask(ctx, Call, m.cfg.Peers, node, q)
}

// Answer serves a replication request from another node.
func (m *Manager) Answer(ctx context.Context, from string, q Question) (a Answer, err error) {
	s, primary, replica := m.cfg.Cluster.State(), m.cfg.Node, from
	if q.Kind == askConfirmShutdown {
		primary, replica = replica, primary
	}
	all, exists := s.Replication.Get(q.Component)
	if _, named := all.Replica(from); q.Kind == askDataPosition && exists && (m.moduleFor(q.Component) != nil || state.IsMirror(q.Component)) && (named || from == all.Primary || s.Nodes.At(from).Server) {
		return m.inspectLocalData(ctx, q.Component)
	}
	if exists && state.IsMirror(q.Component) {
		return m.mirrorFor(q.Component).handlePeerRequest(ctx, from, q)
	}
	if _, named := all.Replica(replica); !named || all.Primary != primary || m.moduleFor(q.Component) == nil {
		return a, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s has no replica of %.200q on %s", s.NodeName(replica), q.Component, s.NodeName(primary))}
	}
	if q.Kind == askConfirmShutdown {
		return a, m.confirmShutdownReceived(ctx, s, q)
	}
	c, err := m.localServerCopy(q.Component).Senders(ctx, engine.Primary)
	if err != nil {
		return a, err
	}
	defer c.Close()
	switch q.Kind {
	case askConnectionOffer:
		if a.Offer, err = c.Admit(ctx, from); err == nil && q.Detached {
			err = c.Disconnect(ctx, from, staleReplicationSessionAge)
		}
	case askDataSize:
		a.Size, err = c.Size(ctx)
	case askSwitchover:
		server, _ := reconcile.ReplicatedServer(s, q.Component)
		m.cfg.BeforeSwitchover(ctx, server)
		fallthrough
	case askCheckpoint:
		a.Checkpoint, err = c.Checkpoint(ctx)
	default:
		err = fmt.Errorf("unknown question %.20q", q.Kind)
	}
	return a, err
}
