package trust

import (
	"bytes"
	"context"
	"crypto/hkdf"
	crand "crypto/rand"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// A new gossip key is not sent by gossip, which a removed node could read. State holds its salt and hash. Managers
// derive the key, and other nodes fetch it from them over authenticated connections. Each node first accepts the new
// key, then sends with it, then drops the old one.

const (
	gossipKeySize = 32

	sendAfter = 3 * time.Second  // since the new key is accepted here: by then the others have it, too
	dropAfter = 10 * time.Second // since it is used here

	lonelyLook = 5 * time.Second // between two looks whether gossip shows anybody
	lonelyAsk  = 4               // managers at a time
	keysWithin = 3 * time.Second // for an answer
)

// newGossipKey names a new gossip key of a CA.
func newGossipKey(ca *mesh.CA) (state.GossipKey, error) {
	salt := make([]byte, 16)
	_, _ = crand.Read(salt) // never fails (crypto/rand)
	key, err := gossipKey(ca, salt)
	return state.GossipKey{Salt: salt, Name: nameOf(key)}, err
}

func gossipKey(ca *mesh.CA, salt []byte) ([]byte, error) {
	secret, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, salt, "isonomia gossip key", gossipKeySize)
}

// nameOf returns a hash that identifies a key in State without revealing it.
func nameOf(key []byte) []byte {
	sum := sha256.Sum256(append([]byte("isonomia gossip key name\x00"), key...))
	return sum[:16]
}

// rotation is how far this node is with the gossip key that State names.
type rotation struct {
	since time.Time // since when the keys are as they are
	look  time.Time // when to see next whether gossip shows anybody
}

// nextKeys returns the keys that should replace have, with the sending key first. If nothing changes yet, again says
// when to check next. missing is set if the wanted key must be fetched first. It is pure.
func nextKeys(have [][]byte, want []byte, since, now time.Time) (next [][]byte, again time.Time, missing bool) {
	at := slices.IndexFunc(have, func(k []byte) bool { return bytes.Equal(nameOf(k), want) })
	switch {
	case len(want) == 0 || at == 0 && len(have) == 1:
		return have, time.Time{}, false
	case at < 0:
		return have, time.Time{}, true
	case at > 0 && now.Sub(since) < sendAfter:
		return have, since.Add(sendAfter), false
	case at > 0:
		return [][]byte{have[at], have[0]}, time.Time{}, false
	case now.Sub(since) < dropAfter:
		return have, since.Add(dropAfter), false
	}
	return have[:1], time.Time{}, false
}

// followKeys brings this node's gossip keys nearer to what State wants, and returns when to look again.
func (u *Upkeep) followKeys(ctx context.Context, s *state.State, r *rotation) time.Time {
	now, have := time.Now(), u.cfg.Mesh.GossipKeys()
	if r.since.IsZero() {
		r.since = now
	}
	next, again, missing := nextKeys(have, s.Cluster.Gossip.Name, r.since, now)
	if missing {
		key, err := u.wantedKey(ctx, s)
		if err != nil {
			u.cfg.Log.Warn("cannot get the new gossip key", "err", err)
			return now.Add(time.Second)
		}
		next = [][]byte{have[0], key}
	}
	if slices.EqualFunc(have, next, slices.Equal[[]byte]) {
		return again
	}
	if err := u.cfg.Mesh.SetGossipKeys(next); err != nil {
		u.cfg.Log.Warn("cannot change the gossip key", "err", err)
		return now.Add(time.Second)
	}
	r.since = now
	return now
}

// wantedKey returns the gossip key that State names.
func (u *Upkeep) wantedKey(ctx context.Context, s *state.State) ([]byte, error) {
	want := s.Cluster.Gossip
	if ca, err := u.openCA(s.Cluster); err == nil {
		if key, err := gossipKey(ca, want.Salt); err == nil && bytes.Equal(nameOf(key), want.Name) {
			return key, nil
		}
	}
	for _, keys := range u.keysOf(ctx, state.SortedKeys(s.Cluster.Sealed)) {
		for _, key := range keys {
			if bytes.Equal(nameOf(key), want.Name) {
				return key, nil
			}
		}
	}
	return nil, errors.New("no manager that answers has the gossip key")
}

// keysOf asks nodes for their gossip keys.
func (u *Upkeep) keysOf(ctx context.Context, nodes []string) (all [][][]byte) {
	ctx, cancel := context.WithTimeout(ctx, keysWithin)
	defer cancel()
	nodes = slices.DeleteFunc(nodes, func(id string) bool { return id == u.cfg.Identity.ID })
	for _, a := range rpc.Each(nodes, func(id string) ([][]byte, error) {
		return rpc.Ask(ctx, rpc.GossipKeys, u.cfg.Peers, id, rpc.None{})
	}) {
		if a.Err == nil && len(a.Value) > 0 && !slices.ContainsFunc(a.Value, func(k []byte) bool { return len(k) != gossipKeySize }) {
			all = append(all, a.Value)
		}
	}
	return all
}

// HandleKeys answers another member that asks for the gossip keys.
func (u *Upkeep) HandleKeys(context.Context, []byte) ([]byte, error) {
	return cbor.Marshal(u.cfg.Mesh.GossipKeys())
}

// endLoneliness fetches the gossip keys from managers if gossip shows no live manager, because this node may have
// missed a rotation. It returns when to check again.
func (u *Upkeep) endLoneliness(ctx context.Context, s *state.State, r *rotation) time.Time {
	now := time.Now()
	if now.Before(r.look) {
		return r.look
	}
	r.look = now.Add(lonelyLook)
	var managers []string
	for id, n := range s.Nodes.All() {
		if id == u.cfg.Identity.ID || !n.Server || n.Removed || n.Left {
			continue
		}
		if status := u.cfg.Mesh.Status(id); status == mesh.StatusAlive || status == mesh.StatusSuspect {
			return r.look
		}
		managers = append(managers, id)
	}
	rand.Shuffle(len(managers), func(i, k int) { managers[i], managers[k] = managers[k], managers[i] })
	have := u.cfg.Mesh.GossipKeys()
	for _, keys := range u.keysOf(ctx, managers[:min(len(managers), lonelyAsk)]) {
		if slices.Equal(keys[0], have[0]) {
			continue
		}
		if err := u.cfg.Mesh.SetGossipKeys([][]byte{keys[0], have[0]}); err != nil {
			u.cfg.Log.Warn("cannot adopt the gossip key of the other nodes", "err", err)
		}
		r.since = now
		break
	}
	return r.look
}
