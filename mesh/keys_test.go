package mesh

import (
	"encoding/base64"
	"testing"
)

// Serf has requests by which a member changes the keys of all others.
func TestMembersChangeNoKeys(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	a, b := c.start(t, "a"), c.start(t, "b")
	b.Rejoin(a.Addr())
	awaitStatus(t, StatusAlive, a, b)
	_, _ = a.gossip.serf.KeyManager().InstallKey(base64.StdEncoding.EncodeToString(make([]byte, 16))) // it waits for answers, and gets none
	if keys := b.GossipKeys(); len(keys) != 1 {
		t.Errorf("%d keys", len(keys))
	}
}
