package api

import (
	"context"
	"net/http"
	"net/url"
)

// Graph describes a system: its services, how they are connected, and where they run. No list is null, and each has a
// stable order. It has no commands, no environments and no values of settings, because these may hold passwords.
type Graph struct {
	System     string         `json:"system"`
	Generation uint64         `json:"generation"` // 0 for the graph of an undeployed model, or if nothing was deployed
	Services   []GraphService `json:"services"`
	Edges      []GraphEdge    `json:"edges"`
	Nodes      []GraphNode    `json:"nodes"`
}

// GraphService is a service in a Graph.
type GraphService struct {
	Name        string           `json:"name"`
	Type        string           `json:"type"`
	Description string           `json:"description,omitempty"`
	Group       string           `json:"group,omitempty"`    // slashes separate nested groups
	Managed     bool             `json:"managed,omitempty"`  // the service has data that Isonomia snapshots and moves
	Obsolete    bool             `json:"obsolete,omitempty"` // the service was removed from the model, but still has instances
	Attributes  []GraphAttribute `json:"attributes"`
	Instances   []GraphInstance  `json:"instances"` // for an undeployed model, only the instances that are pinned to a node
	// Label is the service's display name, as in Instance.
	Label string `json:"label,omitempty"`
	// ShownType is Type in Compose terms: container|job|mount. If it is absent, show Type.
	ShownType string `json:"shown_type,omitempty"`
}

// GraphAttribute is a human-readable property of a service.
type GraphAttribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// GraphInstance is a service on one node. Row, Phase, Obsolete and Ports are as in Instance, and are absent for an undeployed model.
type GraphInstance struct {
	Node     string         `json:"node"` // node name
	Row      string         `json:"row,omitempty"`
	Phase    string         `json:"phase,omitempty"`
	Obsolete bool           `json:"obsolete,omitempty"`
	Ports    map[string]int `json:"ports,omitempty"`
	Reasons  []string       `json:"reasons"` // why the instance is placed on this node
	// Index distinguishes several instances of a service on one node, as in Instance.
	Index *int `json:"index,omitempty"`
}

// GraphEdge says that the service From needs the service To.
type GraphEdge struct {
	From    string   `json:"from"`
	To      string   `json:"to"`
	Kind    EdgeKind `json:"kind"`
	Aliases []string `json:"aliases,omitempty"` // other names by which From knows To
	All     bool     `json:"all,omitempty"`     // From uses all instances of To, not only the nearest
}

// EdgeKind names the model attribute, such as depends_on, that creates a dependency between two services.
type EdgeKind string

// Values of EdgeKind.
const (
	EdgeDependsOn      EdgeKind = "depends_on"
	EdgeConnectsTo     EdgeKind = "connects_to"
	EdgeActivatesAfter EdgeKind = "activates_after"
	EdgeContainer      EdgeKind = "container"
	EdgeUses           EdgeKind = "uses"
)

// GraphNode is a member of the cluster, or a node that a model names.
type GraphNode struct {
	Name     string `json:"name"`
	Down     bool   `json:"down,omitempty"`
	Draining bool   `json:"draining,omitempty"`
}

// Graph returns the service graph of a deployed system. If consistent is set, the node first catches up with the leader.
func (c *Client) Graph(ctx context.Context, system string, consistent bool) (Graph, error) {
	q := encodeQuery(url.Values{"system": {system}}, map[string]any{"consistent": consistent})
	return call[Graph](ctx, c, queryTimeout, http.MethodGet, "/v1/graph?"+q, nil)
}
