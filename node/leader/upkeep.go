package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// keepSealed keeps the CA's key sealed to exactly the raft servers, because any of them may lead next.
func (l *Leader) keepSealed(ctx context.Context) {
	changed, stop := l.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		began := time.Now()
		if err := l.sealToServers(ctx); err != nil && ctx.Err() == nil {
			l.cfg.Log.Warn("encrypting the CA's key for the managers failed", "err", err)
			wait.For(ctx, time.Second)
			continue
		}
		if err := l.sealToReaders(ctx); err != nil && ctx.Err() == nil {
			l.cfg.Log.Warn("encrypting secrets for the nodes that need them failed", "err", err)
			wait.For(ctx, time.Second)
			wait.Until(ctx, time.Now().Add(sealAgain), changed)
			continue
		}
		wait.Rest(ctx, began)
		wait.Until(ctx, time.Time{}, changed)
	}
}

func (l *Leader) sealToServers(ctx context.Context) error {
	s := l.cfg.Replica.State()
	var servers []string
	for _, srv := range l.cfg.Replica.Servers() {
		if s.IsMember(srv.ID) {
			servers = append(servers, srv.ID)
		}
	}
	slices.Sort(servers)
	if s.Cluster.Exposed != "" && s.IsMember(l.cfg.Node) {
		return l.replaceKeys(ctx, s, servers)
	}
	if slices.Equal(servers, slices.Sorted(maps.Keys(s.Cluster.Sealed))) {
		return nil
	}
	sealed, err := l.cfg.SealCA(s, servers)
	if err != nil {
		return err
	}
	res, err := l.cfg.Replica.ProposeLocal(ctx, state.SealCA{Sealed: sealed})
	if err != nil {
		return err
	}
	return res[0].Err()
}

// sealToReaders gives nodes access to the secrets of their services, before those are prepared.
func (l *Leader) sealToReaders(ctx context.Context) error {
	cmds, err := l.cfg.SealSecrets(l.cfg.Replica.State())
	if len(cmds) == 0 {
		return err
	}
	_, failed := l.cfg.Replica.ProposeLocal(ctx, cmds...)
	return errors.Join(err, failed)
}

// replaceKeys replaces the keys that a removed node knows.
func (l *Leader) replaceKeys(ctx context.Context, s *state.State, servers []string) error {
	keys, err := l.cfg.ReplaceKeys(s, servers)
	if err != nil {
		return err
	}
	res, err := l.cfg.Replica.ProposeLocal(ctx, keys)
	if err != nil {
		return err
	}
	if err := res[0].Err(); err != nil {
		return err
	}
	what := "the gossip key was replaced, because a removed node knew it"
	if len(keys.CA) > 0 {
		what = "the CA and the gossip key were replaced, because a removed node may have known them: unused tokens are no longer valid"
	}
	if r := keys.Recovery; r.Node != s.Cluster.Recovery.Node && r.Node != "" {
		what += "; the recovery key was replaced too, and the new key is on " + s.NodeName(r.Node) + ", in recovery.key of its data directory: move it to a safe place outside the cluster"
	}
	l.cfg.Emit(api.Event{Kind: "keys", Message: what})
	return nil
}

// sealAgain is the retry interval for secrets that the leader cannot decrypt, while State does not change.
const sealAgain = 30 * time.Second

const (
	trimEvery = 30 * time.Second
	maxTrim   = 1000 // snapshots in one entry
)

// trimSnapshots drops the snapshots that the policies of their services do not keep.
func (l *Leader) trimSnapshots(ctx context.Context) {
	for ctx.Err() == nil {
		wait.For(ctx, trimEvery)
		drop := expired(l.cfg.Replica.State())
		if l.cfg.Uploading != nil {
			needed := l.cfg.Uploading()
			drop = slices.DeleteFunc(drop, func(key string) bool { return needed[key] })
		}
		if len(drop) == 0 || ctx.Err() != nil {
			continue
		}
		_, err := l.cfg.Replica.ProposeLocal(ctx, state.DropSnapshots{Keys: drop[:min(len(drop), maxTrim)]})
		if err != nil && ctx.Err() == nil {
			l.cfg.Log.Warn("dropping old snapshots failed", "err", err)
		}
	}
}

// expired returns the keys of the snapshots that are not kept, in order.
func expired(s *state.State) []string {
	systems := map[string]bool{}
	for _, snap := range s.Snapshots.All() {
		systems[snap.System] = true
	}
	var keys []string
	for system := range systems {
		keys = append(keys, snapshots.Surplus(s, system, func(service string) state.StatePolicy { return snapshots.Retention(s, system, service) })...)
	}
	slices.Sort(keys)
	return keys
}
