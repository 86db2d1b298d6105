package secrets

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// NewRecovery replaces the recovery key. It works only on the leader.
func (v *Vault) NewRecovery(ctx context.Context, _ struct{}) (out api.RecoveryKey, err error) {
	out.Index, err = v.setRecoveryKeyRecord(ctx, func(s *state.State) (state.Recovery, error) {
		text, r, err := v.cfg.Recovery(s.Cluster)
		out.Text = string(text)
		return r, err
	})
	return out, err
}

// ConfirmRecovery records that a user has stored the recovery key. It works only on the leader.
func (v *Vault) ConfirmRecovery(ctx context.Context, req api.ConfirmRecoveryRequest) (out api.RecoveryConfirmation, err error) {
	key, err := trust.ParseRecoveryKey(req.RecoveryKey)
	if err != nil {
		return out, &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	out.Index, err = v.setRecoveryKeyRecord(ctx, func(s *state.State) (state.Recovery, error) {
		if err := checkMayConfirmRecoveryKey(s, key); err != nil {
			return state.Recovery{}, err
		}
		out.PublicKey = key.Recipient
		return v.confirmedRecoveryKeyRecord(s, key)
	})
	return out, err
}

// AdoptRecovery sets the cluster's recovery key to one that a user has just supplied. It works only on a raft server.
func (v *Vault) AdoptRecovery(ctx context.Context, key trust.RecoveryKey) error {
	_, err := v.setRecoveryKeyRecord(ctx, func(s *state.State) (state.Recovery, error) { return v.confirmedRecoveryKeyRecord(s, key) })
	return err
}

func checkMayConfirmRecoveryKey(s *state.State, key trust.RecoveryKey) error {
	const makeNew = "Make a new key: isonomia recovery-key FILE"
	switch r := s.Cluster.Recovery; {
	case r.Recipient == "":
		return &api.Error{Code: api.CodeConflict, Message: "this cluster has no recovery key", Hint: makeNew}
	case key.Recipient == r.Replaced.Recipient:
		return &api.Error{Code: api.CodeUsage, Message: "that recovery key was replaced, because it had been on a node that was removed", Hint: makeNew}
	case key.Recipient != r.Recipient:
		return &api.Error{Code: api.CodeUsage, Message: "that is not this cluster's recovery key, whose public key is " + r.Recipient, Hint: "Is it lost? " + makeNew}
	}
	return nil
}

func (v *Vault) confirmedRecoveryKeyRecord(s *state.State, key trust.RecoveryKey) (state.Recovery, error) {
	r, err := v.cfg.RecoveryOf(s.Cluster, key)
	r.Confirmed = time.Now().UTC()
	if was := s.Cluster.Recovery; was.Recipient == r.Recipient {
		r.Node = was.Node // remember which node had the key, because even a deleted file can be read from its disk
	}
	return r, err
}

func (v *Vault) setRecoveryKeyRecord(ctx context.Context, next func(*state.State) (state.Recovery, error)) (index uint64, err error) {
	v.recovering.Lock()
	defer v.recovering.Unlock()
	s := v.cfg.Replica.State()
	// Package trust encrypts the backups' signing key with the CA in s. Apply refuses the record if that CA was replaced meanwhile.
	if _, err := v.keyring().Ready(); err != nil {
		return 0, err
	}
	r, err := next(s)
	if err != nil {
		return 0, err
	}
	res, err := v.cfg.Replica.Propose(ctx, state.SetRecovery{Recovery: r, CA: s.Cluster.CA})
	if err != nil {
		return 0, err
	}
	return res[0].Index, res[0].Err()
}
