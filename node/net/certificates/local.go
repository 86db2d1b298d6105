package certificates

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	localLeafDays             = 90
	maxLeafValidity           = 825 * 24 * time.Hour // the longest certificate validity that Apple's clients accept
	certificateBackdateMargin = time.Hour            // certificates start this much in the past, for clients whose clocks are behind
)

// The root certificate is always valid, even if the signing node's clock is wrong. RFC 5280 defines this end date as "never expires".
var (
	rootNotBefore = time.Unix(0, 0)
	rootNotAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

func (j *hostCertificateJob) signWithLocalCA(ctx context.Context) (issued state.IssuedCertificate, err error) {
	ca, caKey, err := j.localCA(ctx)
	if err != nil {
		return issued, err
	}
	root, err := parseLeafCertificate(ca.Root)
	if err != nil {
		return issued, err
	}
	key, box, err := j.newEncryptedPrivateKey(hostKeyEncryptionPurpose(j.host))
	if err != nil {
		return issued, err
	}
	leaf := &x509.Certificate{DNSNames: []string{j.host}, NotBefore: j.Now.Add(-certificateBackdateMargin), NotAfter: j.Now.AddDate(0, 0, localLeafDays), BasicConstraintsValid: true,
		Subject: pkix.Name{Organization: []string{"Isonomia"}}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if end := j.Have.Issued.NotAfter; end.After(leaf.NotAfter) && end.Sub(leaf.NotBefore) < maxLeafValidity { // the clock has gone back, and either time may be right, so keep the later expiry
		leaf.NotAfter = end
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, root, key.Public(), caKey)
	if err != nil {
		return issued, err
	}
	issued, err = j.validateAndEncryptKeyPair([]byte(chainPEM(der)), j.keys.Open(box, hostKeyEncryptionPurpose(j.host)))
	issued.Origin = certs.LocalOrigin(ca)
	return issued, err
}

// localCA returns the cluster's own CA and its key. It creates a new CA if there is none, or if the key cannot be decrypted.
func (m *Manager) localCA(ctx context.Context) (state.LocalCA, *ecdsa.PrivateKey, error) {
	m.signing.Lock()
	defer m.signing.Unlock()
	ca := m.cfg.Known().Cluster.Issuers.Local
	keys, err := m.managersKeyring().Ready()
	if err != nil {
		return ca, nil, err
	}
	key := decryptPrivateKey(keys, ca.Key, purposeLocalCAKey)
	if key != nil {
		ca, err = m.renewRootCertificate(ctx, ca, key)
		return ca, key, err
	}
	if key, ca.Key, err = m.newEncryptedPrivateKey(purposeLocalCAKey); err != nil {
		return ca, nil, err
	}
	ca, err = m.signRootCertificate(ctx, ca, key, &x509.Certificate{Subject: pkix.Name{CommonName: "Isonomia local CA " + rand.Text()[:6]}})
	return ca, key, err
}

// renewRootCertificate re-signs a root certificate made by an earlier release, if that is due. Its name and key stay, so clients may trust either root.
func (m *Manager) renewRootCertificate(ctx context.Context, ca state.LocalCA, key *ecdsa.PrivateKey) (state.LocalCA, error) {
	old, err := parseLeafCertificate(ca.Root)
	if err != nil || !certs.RootIsDue(old.NotBefore, old.NotAfter, time.Now()) {
		return ca, err
	}
	if ca, err = m.signRootCertificate(ctx, ca, key, old); err != nil {
		return ca, err
	}
	m.cfg.Emit(api.Event{Kind: api.EventCertificate, Message: "the root certificate of the local CA was renewed. Clients accept the previous root only from " +
		formatTime(old.NotBefore) + " to " + formatTime(old.NotAfter) + "; give them the output of isonomia certificates root"})
	return ca, nil
}

// signRootCertificate self-signs a root certificate with the subject and key id of the certificate like, and commits it to State.
func (m *Manager) signRootCertificate(ctx context.Context, ca state.LocalCA, key *ecdsa.PrivateKey, like *x509.Certificate) (state.LocalCA, error) {
	root := &x509.Certificate{Subject: like.Subject, SubjectKeyId: like.SubjectKeyId, NotBefore: rootNotBefore, NotAfter: rootNotAfter,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return ca, err
	}
	ca.Root = chainPEM(der)
	return ca, m.propose(ctx, state.SetIssuers{Local: &ca})
}
