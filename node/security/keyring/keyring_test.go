package keyring

import (
	"bytes"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRemovedManagerOpensNothingNew(t *testing.T) {
	t.Parallel()
	s, stolen := &state.State{}, Keys{bytes.Repeat([]byte{1}, 32)}
	keys := stolen
	ring := New(func() *state.State { return s }, func(state.Cluster) ([][]byte, error) { return keys, nil })
	opens := func(box []byte, want string) {
		t.Helper()
		if got, err := ring.Open(box, "test"); string(got) != want || err != nil {
			t.Errorf("opened %q, %v; want %q", got, err, want)
		}
	}
	old, err := ring.Seal([]byte("old"), "test")
	if err != nil || stolen.Open(old, "test") == nil || stolen.Open(old, "another purpose") != nil {
		t.Fatalf("the box is not bound to its key and purpose: %v", err)
	}
	s.Cluster.Exposed = state.ExposedAuthority
	if _, err := ring.Seal([]byte("new"), "test"); api.CodeOf(err) != api.CodeNoQuorum {
		t.Errorf("sealing with an exposed key: %v", err)
	}
	opens(old, "old")
	s.Cluster.Exposed, keys = "", slices.Concat(Keys{bytes.Repeat([]byte{2}, 32)}, stolen)
	box, err := ring.Seal([]byte("new"), "test")
	if err != nil || stolen.Open(box, "test") != nil {
		t.Errorf("not sealed with the new key: %v", err)
	}
	opens(box, "new")
	opens(old, "old")
}
