package certificates

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRootOfAReleaseIsRenewed(t *testing.T) {
	t.Parallel()
	const host, life = "localhost", 30
	w := newWorld(t, acmetest.Config{})
	w.deploy(state.Ingress{Hosts: []string{host}})
	issued := w.served(host, "")
	ca, key, err := w.nodes[manager].localCA(t.Context())
	w.must(nil, err)
	for age, renews := range map[int]bool{-1: true, 1: false, 21: true, 31: true} {
		old, err := parseLeafCertificate(ca.Root)
		w.must(nil, err)
		old.NotBefore, old.NotAfter = time.Now().AddDate(-age, 0, 0), time.Now().AddDate(life-age, 0, 0)
		der, err := x509.CreateCertificate(rand.Reader, old, old, key.Public(), key)
		w.must(nil, err)
		ca.Root, ca.Revision = chainPEM(der), w.s.Load().Cluster.Issuers.Local.Revision
		w.must(nil, w.propose(t.Context(), state.SetIssuers{Local: &ca}))
		issued = w.served(host, issued.Serial)
		trusted := []string{w.s.Load().Cluster.Issuers.Local.Root}
		if renewed := trusted[0] != ca.Root; renewed != renews {
			t.Errorf("after %d years: renewed is %v", age, renewed)
		}
		if age > 0 && age < life {
			trusted = append(trusted, ca.Root)
		}
		leaf, err := parseLeafCertificate(issued.Chain)
		w.must(nil, err)
		for _, root := range trusted {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM([]byte(root))
			w.must(leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}))
		}
	}
}
