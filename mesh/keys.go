package mesh

import (
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

const (
	gossipKeySize = 32 // bytes: AES-256-GCM
	maxGossipKeys = 8
)

func newKeyring(keys [][]byte) (*memberlist.Keyring, error) {
	if len(keys) > maxGossipKeys {
		return nil, fmt.Errorf("this node was given %d gossip keys (which encrypt membership messages between nodes), but the limit is %d", len(keys), maxGossipKeys)
	}
	for _, k := range keys {
		if len(k) != gossipKeySize {
			return nil, fmt.Errorf("a gossip key (which encrypts membership messages between nodes) is invalid: it has %d bytes instead of %d", len(k), gossipKeySize)
		}
	}
	return memberlist.NewKeyring(keys, keys[0])
}

// GossipKeys returns the keys that this node accepts. The first is the one that it sends with.
func (m *Mesh) GossipKeys() [][]byte {
	var out [][]byte
	for _, k := range m.gossip.ring.GetKeys() {
		out = append(out, slices.Clone(k))
	}
	return out
}

// SetGossipKeys replaces this node's keys; it sends with the first. Rotating a key takes three steps on all nodes:
// accept the new key, send with it, drop the old one. QUIC connections need no gossip key, so the caller distributes
// new keys over them.
func (m *Mesh) SetGossipKeys(keys [][]byte) error {
	if len(keys) == 0 {
		return fmt.Errorf("gossip keys: none")
	}
	if _, err := newKeyring(keys); err != nil {
		return err
	}
	if err := m.gossip.guard.setKeys(keys); err != nil {
		return err
	}
	ring := m.gossip.ring
	for _, k := range keys {
		if err := ring.AddKey(k); err != nil {
			return fmt.Errorf("add gossip key: %w", err)
		}
	}
	if err := ring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("use gossip key: %w", err)
	}
	for _, k := range m.GossipKeys() {
		if !slices.ContainsFunc(keys, func(o []byte) bool { return slices.Equal(o, k) }) {
			_ = ring.RemoveKey(k) // fails only for the primary, which is in keys
		}
	}
	m.paths.setKeys(keys)
	m.rejoin.wake()
	return nil
}

// noteKeys calls Config.OnKeys if the keys have changed since the last call.
func (m *Mesh) noteKeys() {
	m.keysMu.Lock()
	defer m.keysMu.Unlock()
	keys := m.GossipKeys()
	if slices.EqualFunc(keys, m.lastKeys, slices.Equal[[]byte]) {
		return
	}
	m.lastKeys = keys
	if m.cfg.OnKeys != nil {
		m.cfg.OnKeys(keys)
	}
}
