package dbserver

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestClaimOfAnotherClustersDatabase(t *testing.T) {
	for _, managed := range []bool{false, true} {
		in := activate.Instance{Cluster: "new", System: "shop", Service: "db", ManagedServer: managed}
		for mark, want := range map[string]bool{"old/shop/db": managed, "old/staging/db": false, "": false} {
			if _, err := Claim(in, "db", mark, false); (err == nil) != want {
				t.Errorf("managed server %t, mark %q: %v", managed, mark, err)
			}
		}
	}
}
