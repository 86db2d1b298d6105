package statetest

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// Adopted tests that an instance adopts a state that existed before it. marked reports whether the state has a mark
// yet; it must get none before the start.
func Adopted(t *testing.T, m activate.Stateful, in activate.Instance, marked func() bool) {
	t.Helper()
	adopts := func(want string) {
		t.Helper()
		what, err := m.(activate.Adopter).Adopts(t.Context(), in)
		if err != nil || what != want {
			t.Errorf("it takes over %q, not %q: %v", what, want, err)
		}
	}
	there := `database "` + in.Service + `"`
	adopts(there)
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Load(t.Context(), in, p); err == nil {
		t.Error("it was replaced")
	}
	if marked() {
		t.Error("it was marked before the start")
	}
	adopts(there)
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	adopts("")
	if !marked() {
		t.Error("it has no mark")
	}
	if err := m.Verify(t.Context(), in, p); err != nil {
		t.Errorf("it has other data than before: %v", err)
	}
}
