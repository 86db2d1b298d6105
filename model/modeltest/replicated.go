package modeltest

import "github.com/isonomia-mesh/isonomia/model/types"

// ServerOn is CarriedDatabase with the server on a node.
func ServerOn(node, more string) string {
	return CarriedDatabase(more) + Pin(`web = ["n3"], pg = ["`+node+`"]`)
}

// NewReplicated returns three nodes that run ServerOn n1. Its replicas are named, n2 first, and not in sync yet.
func NewReplicated(t Tester, more string) *Cluster {
	c := NewCluster(t, 3)
	c.Upgrade()
	c.Redirect("n1", "n2", "n3")
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2", "n3")
	c.Run(ServerOn("n1", more))
	c.Decide()
	return c
}
