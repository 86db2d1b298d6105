package trust

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// sealInfo says what is sealed with a node's sealing key.
const sealInfo = "isonomia cluster CA key"

// NewAuthority makes a CA, and seals its key to nodes: sealKeys has their public keys by id.
func NewAuthority(cluster string, sealKeys map[string][]byte) (*mesh.CA, map[string][]byte, error) {
	ca, err := mesh.NewCA(cluster)
	if err != nil {
		return nil, nil, err
	}
	sealed, err := sealTo(ca, sealKeys)
	return ca, sealed, err
}

func sealTo(ca *mesh.CA, sealKeys map[string][]byte) (map[string][]byte, error) {
	key, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	sealed := map[string][]byte{}
	for id, to := range sealKeys {
		if sealed[id], err = mesh.Seal(to, sealInfo, key); err != nil {
			return nil, err
		}
	}
	return sealed, nil
}

// Sign asks the leader to sign a certificate for a member's key.
func (u *Upkeep) Sign(ctx context.Context, key ed25519.PublicKey) ([]byte, error) {
	if u.cfg.Replica.IsLeader() {
		return u.SignHere(key)
	}
	return rpc.Ask[[]byte](ctx, rpc.Sign, u.cfg.Peers, u.cfg.Replica.Leader(), key)
}

// SignHere signs if the key is a member's. Only raft servers hold the CA's key, and only the leader is asked.
func (u *Upkeep) SignHere(key ed25519.PublicKey) ([]byte, error) {
	s := u.cfg.Replica.State()
	if !s.IsMember(mesh.NodeID(key)) {
		return nil, errors.New("that key does not belong to a member of the cluster")
	}
	ca, err := u.openCA(s.Cluster)
	if err != nil {
		return nil, err
	}
	if s.Nodes.At(mesh.NodeID(key)).Server {
		return ca.SignManager(key, time.Now(), s.Cluster.LeafLife)
	}
	return ca.SignNode(key, time.Now(), s.Cluster.LeafLife)
}

func (u *Upkeep) openCA(c state.Cluster) (*mesh.CA, error) {
	sealed, ok := c.Sealed[u.cfg.Identity.ID]
	if !ok {
		return nil, errors.New("the CA's key has not been encrypted for this node yet")
	}
	key, err := u.cfg.Identity.Open(sealInfo, sealed)
	if err != nil {
		return nil, fmt.Errorf("open the CA's key: %w", err)
	}
	return mesh.ParseCA(c.CA, key)
}

// OwnCA returns the cluster with a CA whose key this node can decrypt, using recoveryKey if needed. Without either it
// creates a new CA, and sets renewed. Members then still know each other by their keys, and get new certificates. But
// data encrypted for managers become unreadable.
func (u *Upkeep) OwnCA(c state.Cluster, recoveryKey string) (_ state.Cluster, renewed bool, err error) {
	if _, err := u.openCA(c); err == nil {
		return c, false, nil
	}
	if recoveryKey != "" {
		ca, err := recoveredCA(c, recoveryKey)
		if err == nil {
			c.Sealed, err = sealTo(ca, map[string][]byte{u.cfg.Identity.ID: u.cfg.Identity.SealPub})
		}
		return c, false, err
	}
	ca, sealed, err := NewAuthority(c.ID, map[string][]byte{u.cfg.Identity.ID: u.cfg.Identity.SealPub})
	if err != nil {
		return c, false, err
	}
	c.CA, c.Sealed, c.Former = ca.Cert.Raw, sealed, nil
	c.Recovery.Confirmed = time.Time{} // nobody had it at hand, and its Signer is lost with the managers' keys
	if c.Recovery.Recipient != "" {
		if c.Recovery.Sealed, err = sealToRecovery(ca, c.Recovery.Recipient); err != nil {
			return c, false, err
		}
	}
	return c, true, nil
}

// SealCA seals the CA's key to nodes, so that each of them can sign.
func (u *Upkeep) SealCA(s *state.State, nodes []string) (map[string][]byte, error) {
	ca, err := u.openCA(s.Cluster)
	if err != nil {
		return nil, err
	}
	sealed, err := sealTo(ca, sealKeys(s, nodes))
	for id := range sealed {
		if have, ok := s.Cluster.Sealed[id]; ok {
			sealed[id] = have
		}
	}
	return sealed, err
}

func sealKeys(s *state.State, nodes []string) map[string][]byte {
	keys := map[string][]byte{}
	for _, id := range nodes {
		keys[id] = s.Nodes.At(id).SealKey
	}
	return keys
}

// ReplaceKeys makes new keys in place of those that a removed node knows. servers are the nodes that may sign.
func (u *Upkeep) ReplaceKeys(s *state.State, servers []string) (c state.ReplaceKeys, err error) {
	var ca *mesh.CA
	if s.Cluster.Exposed == state.ExposedAuthority {
		if ca, c.Sealed, err = NewAuthority(s.Cluster.ID, sealKeys(s, servers)); err == nil {
			c.CA = ca.Cert.Raw
			if c.Former, err = u.formerFor(s.Cluster, ca); err == nil {
				c.Recovery, err = u.recoveryFor(s, ca)
			}
		}
	} else {
		ca, err = u.openCA(s.Cluster)
	}
	if err == nil {
		c.Gossip, err = newGossipKey(ca)
	}
	return c, err
}

// formerFor is keepFormer for a cluster that gets another CA.
func (u *Upkeep) formerFor(c state.Cluster, next *mesh.CA) ([]byte, error) {
	former, err := u.ManagersKeys(c)
	if err != nil {
		return nil, err
	}
	return keepFormer(former, next)
}

// Introduces returns nil if a CA has the given fingerprint and signed the node's certificate. Without this check, the
// admitting node could substitute its own CA.
func Introduces(authority []byte, fingerprint string, leaf []byte, node *mesh.Identity) error {
	ca, err := x509.ParseCertificate(authority)
	if err != nil {
		return fmt.Errorf("the CA's certificate: %w", err)
	}
	if (&mesh.CA{Cert: ca}).Fingerprint() != fingerprint {
		return errors.New("the contacted node's CA differs from the CA in the join token, so the token may be for another cluster")
	}
	cert, err := x509.ParseCertificate(leaf)
	if err != nil {
		return fmt.Errorf("the certificate: %w", err)
	}
	id, err := mesh.VerifyNode(cert, []*x509.Certificate{ca}, time.Time{})
	if err == nil && id != node.ID {
		err = errors.New("the cluster returned a certificate that is for another node, not for the joining node")
	}
	return err
}
