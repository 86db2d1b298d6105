package diff

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Manifest lists all instances of one generation of a system, with the ports and ids that they reserve.
type Manifest struct {
	Instances []state.InstanceSpec // sorted by instance key
	Reserve   []state.Reservation
	Release   []string
	Counters  map[string]int
	Policies  map[string]state.StatePolicy // snapshot and replication policies by service name, for the services with managed data
	Returns   []state.Return
	Moves     int // number of instances that move to another node
	Warnings  []string
	Notes     []string
	Digest    string
	OfCompose bool // the model is the translation of a Compose project, so advice is in YAML
	// Moved has the reason why a service leaves a node. MovedKey makes its keys.
	Moved      map[string]string
	Placements []Placement // only for the services whose placement the user asked to have explained
	Ingresses  []state.Ingress
	Paths      []PathUse
	NodeBound  []string            // the services that have other files on each node, so that their own files never move
	ConnectsTo map[string][]string // the services that each service connects to
}

// Publish adds ingresses to a manifest and to its digest.
func Publish(m *Manifest, ingresses []state.Ingress) {
	if m.Ingresses = ingresses; len(ingresses) > 0 {
		encoded, _ := json.Marshal(ingresses) // json.Marshal cannot fail for plain data
		sum := sha256.Sum256(append(encoded, m.Digest...))
		m.Digest = hex.EncodeToString(sum[:16])
	}
}

// MovedKey returns the key of a service and a node id in Manifest.Moved.
func MovedKey(service, node string) string { return service + "/" + node }

// Placement explains why a service runs on its nodes, and why it does not run on the others.
type Placement struct {
	Service string
	On, Not []NodeReason // sorted by node name
}

// NodeReason gives the reason why a service is, or is not, placed on a node.
type NodeReason struct{ Node, Why string } // Node is the node's id
