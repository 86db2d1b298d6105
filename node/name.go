package node

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const eventNotRenamed = "not_renamed"

// keepJoinedNodeName keeps the name under which the node joined, and warns if the operator asked for another. Models place services by that name, so
// renaming would leave them without a node. Refusing to start would take the node down.
func (n *Node) keepJoinedNodeName() {
	asked := n.cfg.Name
	if n.cfg.Name = n.trust.Get().Name; asked == n.cfg.Name || n.cfg.namedAfterHost {
		return
	}
	message := fmt.Sprintf("this node is not renamed to %[1]s: it keeps the name %[2]s, under which it joined. Start it with --name %[2]s. "+
		"To change the name, move its services to other nodes with isonomia leave %[2]s, then join with --name %[1]s, a new token and an empty data directory", asked, n.cfg.Name)
	n.log.Warn(message)
	n.emit(api.Event{Kind: eventNotRenamed, Message: message})
}
