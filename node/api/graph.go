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
	Generation uint64         `json:"generation"` // 0: of a model, or nothing was deployed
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
	Managed     bool             `json:"managed,omitempty"`  // it has managed state
	Obsolete    bool             `json:"obsolete,omitempty"` // it has left the model, and still has instances
	Attributes  []GraphAttribute `json:"attributes"`
	Instances   []GraphInstance  `json:"instances"` // of a model: only those whose nodes a pin decides
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
	// ShownType is the Type in the words of a Compose file: container|job|mount. If it is absent, show Type.
	ShownType string `json:"shown_type,omitempty"`
}

// GraphAttribute is a fact about a service, worded for people.
type GraphAttribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// GraphInstance is a service on a node. Row, Phase, Obsolete and Ports are as in Instance; a model has none of them.
type GraphInstance struct {
	Node     string         `json:"node"` // name
	Row      string         `json:"row,omitempty"`
	Phase    string         `json:"phase,omitempty"`
	Obsolete bool           `json:"obsolete,omitempty"`
	Ports    map[string]int `json:"ports,omitempty"`
	Reasons  []string       `json:"reasons"` // what holds it on this node now
	// Index is as in Instance.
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

// EdgeKind is the attribute of a model that makes an edge.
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

// Graph describes a deployed system. With consistent, the node asks the leader first.
func (c *Client) Graph(ctx context.Context, system string, consistent bool) (Graph, error) {
	q := url.Values{"system": {system}}
	if consistent {
		q.Set("consistent", "1")
	}
	return call[Graph](ctx, c, queryTimeout, http.MethodGet, "/v1/graph?"+q.Encode(), nil)
}
