//go:build linux

package testcluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestReturnToNewKeys: a voter is off during a recovery and the removal of another voter. It comes back to a new epoch, CA
// and gossip key. Of four nodes two are left, so neither is alone and asks the returning one for its gossip key.
//
//soak:partitions
func TestReturnToNewKeys(t *testing.T) {
	t.Parallel()
	soak.Only(t)
	for _, nodes := range []int{3, 4} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			c := real(t, nodes)
			roles := awaitRoles(t, c, 3, nodes-3, 0)
			at, late, removed := roles["leader"][0], roles["voter"][0], roles["voter"][1]
			m := Chain(1)
			deployed(t, at.Deploy(m))
			c.AwaitSettled(smokeTimeout, 1)
			awaitJournals(t, c)
			old, err := storedKeysOf(at)
			succeeded(t, err)
			late.PowerOff()
			removed.PowerOff()
			Await(t, "a recovery", smokeTimeout, func() error { return cli(t, at, "recover", "--yes").Failure() })
			deployed(t, cli(t, at, "remove", removed.Name, "--yes"))
			awaitKeysReplaced(t, c, old)
			late.switchOnUnready(t)
			awaitKeysReplaced(t, c, old)
			awaitMember(t, at, late.Name, "alive")
			awaitMember(t, late, at.Name, "alive")
			deployed(t, late.Deploy(m.WithVersion("2")))
			c.AwaitSettled(smokeTimeout, 2)
		})
	}
}

// storedKeys is the part of cluster.json that the removal of a manager replaces.
type storedKeys struct {
	CA     []byte   `json:"ca"`
	Gossip []string `json:"gossip_keys"`
}

func storedKeysOf(n *Node) (keys storedKeys, err error) {
	b, err := os.ReadFile(filepath.Join(n.DataDir(), "cluster.json"))
	if err == nil {
		err = json.Unmarshal(b, &keys)
	}
	return keys, err
}

func awaitKeysReplaced(t *testing.T, c *Cluster, old storedKeys) {
	t.Helper()
	Await(t, "a new CA and gossip key", smokeTimeout, func() error {
		for _, n := range c.Up() {
			switch keys, err := storedKeysOf(n); {
			case err != nil:
				return err
			case bytes.Equal(keys.CA, old.CA):
				return fmt.Errorf("%s has the old CA", n.Name)
			case slices.Contains(keys.Gossip, old.Gossip[0]):
				return fmt.Errorf("%s accepts the old gossip key", n.Name)
			}
		}
		return nil
	})
}
