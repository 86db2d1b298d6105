package trust

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The recovery key opens the CA's key for a node that was no manager, and follows the CA. One that may be on a removed node is replaced.
func TestRecoveryKey(t *testing.T) {
	t.Parallel()
	id, err := mesh.LoadIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ca, sealed, err := NewAuthority("cluster1", map[string][]byte{id.ID: id.SealPub})
	if err != nil {
		t.Fatal(err)
	}
	text, recovery, err := NewRecovery(ca)
	if err != nil {
		t.Fatal(err)
	}
	recovery.Node = "n1"
	s := &state.State{Version: 3, Cluster: state.Cluster{ID: "cluster1", CA: ca.Cert.Raw, Recovery: recovery}}
	s.Nodes = s.Nodes.Set(id.ID, state.Node{ID: id.ID, SealKey: id.SealPub}).Set("n1", state.Node{ID: "n1"})
	u := New(Config{Identity: id, RecoveryFile: filepath.Join(t.TempDir(), "recovery.key")})
	for _, wrong := range []string{"nonsense", strings.ReplaceAll(string(text), "AGE-SECRET", "#AGE")} {
		if _, _, err := u.OwnCA(s.Cluster, wrong); err == nil {
			t.Errorf("%q was taken", wrong)
		}
	}
	mine, renewed, err := u.OwnCA(s.Cluster, string(text))
	if err != nil || renewed || len(mine.Sealed) != 1 {
		t.Fatalf("renewed %v, %v", renewed, err)
	}
	if without, renewed, err := u.OwnCA(s.Cluster, ""); err != nil || !renewed || string(without.Recovery.Sealed) == string(recovery.Sealed) {
		t.Errorf("without the key: renewed %v, %v", renewed, err)
	}

	s.Cluster.Sealed, s.Cluster.Exposed = sealed, state.ExposedAuthority
	next, err := u.ReplaceKeys(s, []string{id.ID})
	if err != nil || next.Recovery.Recipient != recovery.Recipient {
		t.Fatalf("%+v, %v", next.Recovery, err)
	}
	after := state.Cluster{CA: next.CA, Recovery: next.Recovery}
	if _, _, err := u.OwnCA(after, string(text)); err != nil {
		t.Errorf("the same key for another CA: %v", err)
	}
	s.Nodes = s.Nodes.Delete("n1")
	if next, err = u.ReplaceKeys(s, []string{id.ID}); err != nil || next.Recovery.Node != id.ID {
		t.Fatalf("%+v, %v", next.Recovery, err)
	}
	if _, _, err := u.OwnCA(state.Cluster{CA: next.CA, Recovery: next.Recovery}, string(text)); err == nil {
		t.Error("the key of a removed node opens what came later")
	}
}
