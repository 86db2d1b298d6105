package modeltest

import "github.com/isonomia-mesh/isonomia/model/types"

// ServerOn returns the CarriedDatabase model with the server pinned to the given node.
func ServerOn(node, more string) string {
	return CarriedDatabase(more) + Pin(`web = ["n3"], pg = ["`+node+`"]`)
}

// NewReplicated returns a three-node cluster with the PostgreSQL server on n1. Its replicas are assigned, starting with n2, but are not in sync yet.
func NewReplicated(t Tester, more string) *Cluster {
	c := NewCluster(t, 3)
	c.Upgrade()
	c.Redirect("n1", "n2", "n3")
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2", "n3")
	c.Run(ServerOn("n1", more))
	c.Decide()
	return c
}
