package trust

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
)

func TestRenewalDue(t *testing.T) {
	t.Parallel()
	ca, err := mesh.NewCA("test")
	testkit.Check(t, err)
	pub, _, _ := ed25519.GenerateKey(nil)
	signed := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	leaf, err := ca.SignNode(pub, signed, 0)
	testkit.Check(t, err)
	withoutClock := time.Unix(0, 0)
	for now, want := range map[time.Time]bool{signed.Add(-time.Minute): false, signed.AddDate(0, 0, 3): false, signed.AddDate(0, 0, 4): true,
		signed.AddDate(0, 0, -1): true, withoutClock: false} {
		if due, err := renewalDue(leaf, now); err != nil || now.Before(due) == want {
			t.Errorf("at %s it is due at %s: %v", now, due, err)
		}
	}
}
