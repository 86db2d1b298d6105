package mesh

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestOnlyTheDatesOfALeafCount(t *testing.T) {
	t.Parallel()
	parsed := func(der []byte, err error) *x509.Certificate {
		t.Helper()
		cert, parseErr := x509.ParseCertificate(der)
		if err != nil || parseErr != nil {
			t.Fatal(err, parseErr)
		}
		return cert
	}
	ca, err := NewCA("test")
	testkit.Check(t, err)
	founded := time.Now()
	ca.Cert.NotBefore, ca.Cert.NotAfter = founded, founded.AddDate(10, 0, 0) // as the releases made it
	ca.Cert = parsed(x509.CreateCertificate(rand.Reader, ca.Cert, ca.Cert, ca.Key.Public(), ca.Key))
	pub, _, _ := ed25519.GenerateKey(nil)
	for _, years := range []int{-1, 11} {
		now := founded.AddDate(years, 0, 0)
		chain := []*x509.Certificate{parsed(ca.SignNode(pub, now, 0)), ca.Cert}
		for at, valid := range map[time.Time]bool{now: true, {}: true, now.Add(2 * LeafLife): false, now.Add(-LeafLife): false} {
			if err := checkCluster(chain, ca.Fingerprint(), at); (err == nil) != valid {
				t.Errorf("signed at %s, and checked at %s: %v", now, at, err)
			}
		}
	}
}
