package trust

import (
	"bytes"
	"testing"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Whoever has the CA's key has the managers' keys of all CAs before it.
func TestFormerKeysOfManagers(t *testing.T) {
	t.Parallel()
	c, first := state.Cluster{}, []byte(nil)
	var keys [][]byte
	for i := range 3 {
		ca, err := mesh.NewCA("test")
		if err != nil {
			t.Fatal(err)
		}
		if i > 0 {
			if c.Former, err = keepFormer(keys, ca); err != nil {
				t.Fatal(err)
			}
		}
		if keys, err = managersKeys(ca, c); err != nil || len(keys) != i+1 {
			t.Fatalf("%d keys, %v", len(keys), err)
		}
		if i == 0 {
			first = keys[0]
		}
		if !bytes.Equal(keys[i], first) {
			t.Errorf("after %d changes the first key is another", i)
		}
	}
	if other, _ := mesh.NewCA("test"); other != nil {
		if _, err := managersKeys(other, c); err == nil {
			t.Error("another CA opens the former keys")
		}
	}
}
