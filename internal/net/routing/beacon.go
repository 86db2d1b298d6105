package routing

import (
	"crypto/sha256"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// NodeBeacon returns a permanent HTTP challenge whose answer shows which node an IP address leads to. All nodes use the same Token.
func NodeBeacon(s *state.State, node string) Challenge {
	digest := func(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(s.Cluster.ID+"/"+text))) }
	return Challenge{Token: "isonomia-node-" + digest(""), Answer: digest(node)}
}
