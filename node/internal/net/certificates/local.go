package certificates

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	localRootYears = 30
	localLeafDays  = 90
	longestLeaf    = 825 * 24 * time.Hour // that Apple's clients accept
	backdated      = time.Hour            // for clients whose clocks are behind
)

func (j *job) signLocally(ctx context.Context) (issued state.IssuedCertificate, err error) {
	ca, caKey, err := j.localCA(ctx)
	if err != nil {
		return issued, err
	}
	root, err := leafOf(ca.Root)
	if err != nil {
		return issued, err
	}
	key, box, err := j.newKey(forHost(j.host))
	if err != nil {
		return issued, err
	}
	leaf := &x509.Certificate{DNSNames: []string{j.host}, NotBefore: j.Now.Add(-backdated), NotAfter: j.Now.AddDate(0, 0, localLeafDays), BasicConstraintsValid: true,
		Subject: pkix.Name{Organization: []string{"Isonomia"}}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if end := j.Have.Issued.NotAfter; end.After(leaf.NotAfter) && end.Sub(leaf.NotBefore) < longestLeaf { // either clock may be the right one
		leaf.NotAfter = end
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, root, key.Public(), caKey)
	if err != nil {
		return issued, err
	}
	issued, err = j.accept([]byte(chainPEM(der)), j.keys.Open(box, forHost(j.host)))
	issued.Origin = plan.LocalOrigin(ca)
	return issued, err
}

// localCA makes one if there is none, or if its key is lost.
func (m *Manager) localCA(ctx context.Context) (state.LocalCA, *ecdsa.PrivateKey, error) {
	m.signing.Lock()
	defer m.signing.Unlock()
	s, now := m.cfg.Known(), time.Now()
	ca := s.Cluster.Issuers.Local
	keys, err := m.keyring().Ready()
	if key := openKey(keys, ca.Key, forLocalCA); key != nil || err != nil {
		return ca, key, err
	}
	key, box, err := m.newKey(forLocalCA)
	if err != nil {
		return ca, nil, err
	}
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "Isonomia local CA " + rand.Text()[:6]}, NotBefore: now.Add(-backdated),
		NotAfter: now.AddDate(localRootYears, 0, 0), IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return ca, nil, err
	}
	ca.Root, ca.Key = chainPEM(der), box
	return ca, key, m.propose(ctx, state.SetIssuers{Local: &ca})
}
