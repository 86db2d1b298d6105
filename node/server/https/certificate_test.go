package https

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// certified returns the listener of m1, a manager, or w1, a worker.
func certified(t *testing.T, node string) *apiListener {
	t.Helper()
	s := &state.State{Cluster: state.Cluster{CA: []byte("ca"), Created: time.Unix(1e9, 0)}}
	s.Nodes = s.Nodes.Set("m1", state.Node{Name: "m1", Server: true}).Set("w1", state.Node{Name: "w1"})
	issuer := Issuer{Node: node, State: func() *state.State { return s }, Leader: func() string { return "" },
		Keys: func(c state.Cluster) ([][]byte, error) { return [][]byte{c.CA}, nil }}
	l := &apiListener{Listen: ":7443", Names: []string{"M1", "2001:db8:0::1"}, Node: node,
		File: filepath.Join(t.TempDir(), "https.pem"), State: issuer.State, Sign: issuer.Sign}
	testkit.Check(t, l.refreshCertificate(t.Context(), time.Now()))
	return l
}

func TestAuthorities(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"m1", "w1"} {
		l := certified(t, node)
		ca, err := l.Sign(t.Context(), Request{})
		if sum := fmt.Sprintf("%.8x", sha256.Sum256([]byte(ca.Managers+ca.Workers))); err != nil || sum != "d6aa80066181f42e" {
			t.Errorf("the CAs that users have stored have changed: %s, %v", sum, err)
		}
		for owner, text := range map[string]string{"m1": ca.Managers, "w1": ca.Workers} {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM([]byte(text))
			chains, err := l.cert.Load().Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "m1"})
			if (err == nil) != (owner == node) {
				t.Errorf("%s with the CA of %s: %v", node, owner, err)
			}
			for _, chain := range chains {
				if _, err := mesh.VerifyNode(chain[0], chain[1:], time.Now()); err == nil {
					t.Error("the certificate identifies a node")
				}
			}
		}
	}
}

func TestRenewal(t *testing.T) {
	t.Parallel()
	l, now := certified(t, "m1"), time.Now()
	renews := func(at time.Time) bool {
		before := l.cert.Load()
		testkit.Check(t, l.refreshCertificate(t.Context(), at))
		return l.cert.Load() != before
	}
	if renews(now) || !renews(now.Add(certificateLifetime*2/3)) {
		t.Error("not renewed at half of its life")
	}
	if l.Names = nil; !renews(now) {
		t.Error("not renewed for other names")
	}
	if l.State().Cluster.CA = []byte("new"); !renews(now) {
		t.Error("not renewed for a new CA")
	}
	alone := &apiListener{Config: l.Config}
	alone.Sign = func(context.Context, Request) (Answer, error) { return Answer{}, errors.New("no manager") }
	if err := alone.refreshCertificate(t.Context(), now); err != nil || !alone.cert.Load().Leaf.Equal(l.cert.Load().Leaf) {
		t.Errorf("a restart does not find the certificate: %v", err)
	}
}

func TestOwnCertificateIsReloaded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := &apiListener{CertFile: filepath.Join(dir, "cert"), KeyFile: filepath.Join(dir, "key")}
	first, second := certified(t, "m1").File, certified(t, "w1").File
	for i, step := range []struct {
		from, to, serves string
		fails            bool
	}{{first, l.CertFile, "", true}, {first, l.KeyFile, "m1", false}, {second, l.CertFile, "m1", true}, {second, l.KeyFile, "w1", false}} {
		_ = os.Remove(step.to)
		testkit.Check(t, os.Symlink(step.from, step.to))
		serves, err := "", l.refreshCertificate(t.Context(), time.Now())
		if cert := l.cert.Load(); cert != nil {
			serves = cert.Leaf.Subject.CommonName
		}
		if serves != step.serves || (err != nil) != step.fails {
			t.Errorf("step %d serves %q: %v", i, serves, err)
		}
	}
	if l.refreshCertificate(t.Context(), time.Now().Add(2*certificateLifetime)) == nil {
		t.Error("the expiry is not reported")
	}
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	for _, s := range []Settings{{Listen: "7443"}, {Listen: ":0"}, {Listen: ":70000"}, {Names: []string{"a"}}, {Listen: ":1", CertFile: "c"},
		{Listen: ":1", Names: []string{"a:1"}}, {Listen: ":1", Names: []string{"*.a"}}} {
		if s.Check() == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}

func TestFoundedUnderAClockThatWasAhead(t *testing.T) {
	t.Parallel()
	l := certified(t, "m1")
	l.State().Cluster.Created = time.Now().AddDate(1, 0, 0)
	ca, err := l.Sign(t.Context(), Request{})
	testkit.Check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca.Managers))
	if _, err := l.cert.Load().Leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
		t.Error(err)
	}
}
