package certificates

import (
	"cmp"
	"context"
	"errors"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ensureACMEAccount sets the cluster's ACME account on the client, and registers or updates the account if needed. The account key is committed to State
// before the CA sees it, so a retry finds the same account.
func (m *Manager) ensureACMEAccount(ctx context.Context, c *acmeClient) error {
	m.registering.Lock()
	defer m.registering.Unlock()
	s := m.cfg.Known()
	keys, err := m.managersKeyring().Ready()
	if err != nil {
		return err
	}
	have, settings := s.Cluster.Issuers.Account, s.Cluster.Issuers.Settings
	key := decryptPrivateKey(keys, have.Key, purposeAccountKey)
	if key == nil {
		have = state.ACMEAccount{Revision: have.Revision}
		if key, have.Key, err = m.newEncryptedPrivateKey(purposeAccountKey); err != nil {
			return err
		}
		if err := m.propose(ctx, state.SetIssuers{Account: &have}); err != nil {
			return err
		}
		have.Revision = m.cfg.Known().Cluster.Issuers.Account.Revision
	}
	c.account = acme.Account{PrivateKey: key, Location: have.URL}
	if settings.Email != "" {
		c.account.Contact = []string{"mailto:" + settings.Email}
	}
	switch {
	case have.URL == "" || have.Directory != c.Directory:
		err = m.registerACMEAccount(ctx, c, acme.EAB{KeyID: settings.EABKeyID, MACKey: string(keys.Open(settings.EABKey, purposeExternalAccountKey))})
	case have.Email != settings.Email:
		_, err = c.UpdateAccount(ctx, c.account)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	have.Directory, have.URL, have.Email = c.Directory, c.account.Location, settings.Email
	return m.propose(ctx, state.SetIssuers{Account: &have})
}

func (m *Manager) registerACMEAccount(ctx context.Context, c *acmeClient, eab acme.EAB) error {
	directory, err := c.GetDirectory(ctx)
	if err != nil {
		return err
	}
	meta := cmp.Or(directory.Meta, &acme.DirectoryMeta{})
	account := acme.Account{PrivateKey: c.account.PrivateKey, Contact: c.account.Contact, TermsOfServiceAgreed: true}
	if eab.MACKey != "" {
		err = account.SetExternalAccountBinding(ctx, &c.Client, eab)
	} else if meta.ExternalAccountRequired {
		err = withFailureKind(certs.SetbackInput, errors.New("the CA needs an external account: isonomia certificates settings --eab-key-id ID --eab-key-file FILE"))
	}
	if err != nil {
		return err
	}
	if account, err = c.NewAccount(ctx, account); err != nil {
		return err
	}
	c.account.Location = account.Location
	m.cfg.Emit(api.Event{Kind: api.EventCertificate,
		Message: health.PlainText("the cluster has the ACME account "+account.Location+", under the CA's terms "+meta.TermsOfService, maxReasonBytes)})
	return nil
}

// forgetACMEAccount clears the ACME account's URL, so that the next attempt registers again. A private CA may have lost its database.
func (m *Manager) forgetACMEAccount(ctx context.Context) error {
	have := m.cfg.Known().Cluster.Issuers.Account
	have.URL = ""
	return m.propose(ctx, state.SetIssuers{Account: &have})
}
