package trust

import (
	"context"
	"log/slog"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Replica is this node's part in the replicated log.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	IsLeader() bool
	Leader() string
}

// Mesh is the part of mesh.Mesh that Upkeep uses.
type Mesh interface {
	GossipKeys() [][]byte
	SetGossipKeys(keys [][]byte) error
	Members() []mesh.Member
	Status(id string) mesh.Status
	Recheck()
	Forget(id string) error
}

// Config is what an Upkeep needs.
type Config struct {
	Cluster  *Cluster
	Identity *mesh.Identity
	Mesh     Mesh
	Replica  Replica
	Peers    *rpc.Client
	Log      *slog.Logger
	// RecoveryFile is the path for a recovery key that the cluster creates by itself, with no operator to receive it.
	RecoveryFile string
	// Pins, if set, names the managers to ask for the gossip key while Replica is behind the journal.
	Pins *Pins
}

// Upkeep keeps this node's credentials current, and disconnects removed nodes.
type Upkeep struct{ cfg Config }

// New returns an Upkeep whose loops do not run yet.
func New(cfg Config) *Upkeep { return &Upkeep{cfg} }

const (
	// lastWords is how long a removed node's connections stay open, so that its agent can learn of the removal. Its
	// requests are refused from the start.
	lastWords   = 2 * time.Second
	forgetEvery = 5 * time.Second // gossip shows a removed node until it fails there
)

// Expel ends the connections of removed nodes, until ctx ends.
func (u *Upkeep) Expel(ctx context.Context) error {
	var e expulsion
	return u.follow(ctx, func(s *state.State) time.Time {
		u.cfg.Cluster.setAuthority(s.Cluster.CA)
		if s.HasRoles() {
			if err := u.cfg.Cluster.learnRoles(); err != nil {
				u.cfg.Log.Warn("cannot record that node certificates now include roles", "err", err)
			}
		}
		return u.expel(s, &e)
	})
}

// FollowKeys switches this node to the gossip key that State names, until ctx ends.
func (u *Upkeep) FollowKeys(ctx context.Context) error {
	var r rotation
	return u.follow(ctx, func(s *state.State) time.Time {
		newest := s // after a boot without a quorum that is a checkpoint, which may name a revoked key
		if u.cfg.Pins != nil {
			newest = u.cfg.Pins.newest()
		}
		next, look := u.followKeys(ctx, newest, &r), u.endLoneliness(ctx, newest, &r)
		if next.IsZero() || look.Before(next) {
			return look
		}
		return next
	})
}

// follow calls step whenever State has changed, and when step wants to be called again; the zero time never comes.
func (u *Upkeep) follow(ctx context.Context, step func(*state.State) time.Time) error {
	changed, stop := u.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		began := time.Now()
		again := step(u.cfg.Replica.State())
		wait.Rest(ctx, began)
		wait.Until(ctx, again, changed)
	}
	return nil
}

// expulsion is how far this node is with those that were removed.
type expulsion struct {
	known  int       // how many nodes State bars
	people int       // how many logins it has
	due    time.Time // when their connections are looked at; zero = they need not be
}

// expel ends what the mesh still has of removed nodes, and returns when to look again.
func (u *Upkeep) expel(s *state.State, e *expulsion) time.Time {
	now := time.Now()
	if n := s.People.Len(); n != e.people {
		if n < e.people {
			u.cfg.Mesh.Recheck()
		}
		e.people = n
	}
	if n := s.Removed.Len(); n != e.known {
		e.known, e.due = n, now.Add(lastWords)
	}
	if e.due.IsZero() || now.Before(e.due) {
		return e.due
	}
	e.due = time.Time{}
	u.cfg.Mesh.Recheck()
	for _, m := range u.cfg.Mesh.Members() {
		if !s.Removed.Has(m.ID) || m.ID == u.cfg.Identity.ID {
			continue
		}
		e.due = now.Add(forgetEvery)
		if m.Status == mesh.StatusFailed || m.Status == mesh.StatusLeft {
			if err := u.cfg.Mesh.Forget(m.ID); err != nil {
				u.cfg.Log.Debug("cannot delete the record of a removed node", "node", m.ID, "err", err)
			}
		}
	}
	return e.due
}

// Shun disconnects a node and refuses it for d: see Cluster.Shun.
func (u *Upkeep) Shun(id string, d time.Duration) {
	u.cfg.Cluster.Shun(id, time.Now().Add(d))
	u.cfg.Mesh.Recheck()
}
