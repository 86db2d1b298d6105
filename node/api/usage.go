package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Usage is the answer of GET /v1/usage?system=NAME. Without a system, it has all that the caller may see.
type Usage struct {
	At        time.Time       `json:"at"`
	Nodes     []NodeUsage     `json:"nodes"`     // by name
	Instances []InstanceUsage `json:"instances"` // by system, service and node
	// Others are the consumers that are no instances, by node. A service among them is a replica or a one-off.
	Others []ConsumerUsage `json:"others,omitempty"`
	Sites  []SiteUsage     `json:"sites,omitempty"` // those with requests in the last minute
}

// Resources are amounts of processor, memory and disk. What is not known is absent.
type Resources struct {
	CPU    *float64 `json:"cpu,omitempty"`    // cores
	Memory *float64 `json:"memory,omitempty"` // bytes
	Disk   *float64 `json:"disk,omitempty"`   // bytes of the file system with the data directory
}

// NodeUsage is what a node has, has promised to services, and uses.
type NodeUsage struct {
	Node     string    `json:"node"` // name
	Capacity Resources `json:"capacity"`
	Reserved Resources `json:"reserved"`          // by the resources blocks of all systems
	Used     Resources `json:"used"`              // by the whole machine, or within its Limit
	Missing  string    `json:"missing,omitempty"` // why it gave no measurements
	Limit    Resources `json:"limit,omitzero"`    // of the control groups around the agent, as in a container
	Stalls   Stalls    `json:"stalls,omitzero"`   // in the last minute
}

// InstanceUsage is what the processes of an instance use. What cannot be measured is absent.
type InstanceUsage struct {
	System   string    `json:"system"`
	Service  string    `json:"service"`
	Node     string    `json:"node"` // name
	Row      string    `json:"row"`  // as in Instance
	Phase    string    `json:"phase"`
	Reserved Resources `json:"reserved"`
	Used     Resources `json:"used"`               // without disk
	Restarts *int      `json:"restarts,omitempty"` // as in Instance
	// Traffic is that of the service's addresses on the node. During an update, only the newest instance there has it.
	Traffic *TrafficRate `json:"traffic,omitempty"`
	// Index is as in Instance.
	Index *int `json:"index,omitempty"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
}

// TrafficRate is Traffic per second.
type TrafficRate struct {
	Connections float64 `json:"connections"`
	Received    float64 `json:"received"`
	Sent        float64 `json:"sent"`
}

// UsageHistory is the answer of GET /v1/usage/history?system=NAME&service=NAME, or ?node=NAME: the last hour.
type UsageHistory struct {
	Times   []int64           `json:"times"`             // seconds since 1970, evenly spaced, oldest first
	Series  []UsageSeries     `json:"series"`            // by node
	Missing map[string]string `json:"missing,omitempty"` // by name: why a node with the service gave no series
}

// UsageSeries has a value for each of UsageHistory.Times, and null in a gap. A list without any value is absent.
type UsageSeries struct {
	Node        string     `json:"node"`                  // name
	CPU         []*float64 `json:"cpu,omitempty"`         // cores
	Memory      []*float64 `json:"memory,omitempty"`      // bytes
	Disk        []*float64 `json:"disk,omitempty"`        // bytes; only of a node
	Connections []*float64 `json:"connections,omitempty"` // per second; only of a service
	Received    []*float64 `json:"received,omitempty"`    // bytes per second; only of a service
	Sent        []*float64 `json:"sent,omitempty"`        // bytes per second; only of a service
}

// TargetGroup is a row of GET /v1/discovery/services and /v1/discovery/nodes, in the format of Prometheus' HTTP discovery.
type TargetGroup struct {
	Targets []string          `json:"targets"` // HOST:PORT
	Labels  map[string]string `json:"labels"`
}

// Usage returns what nodes and instances use now. An empty system stands for all.
func (c *Client) Usage(ctx context.Context, system string) (Usage, error) {
	return call[Usage](ctx, c, queryTimeout, http.MethodGet, "/v1/usage?"+url.Values{"system": {system}}.Encode(), nil)
}

// ServiceUsageHistory returns what a service has used in the last hour, on each node.
func (c *Client) ServiceUsageHistory(ctx context.Context, system, service string) (UsageHistory, error) {
	return c.usageHistory(ctx, url.Values{"system": {system}, "service": {service}})
}

// NodeUsageHistory returns what a machine has used in the last hour.
func (c *Client) NodeUsageHistory(ctx context.Context, node string) (UsageHistory, error) {
	return c.usageHistory(ctx, url.Values{"node": {node}})
}

func (c *Client) usageHistory(ctx context.Context, q url.Values) (UsageHistory, error) {
	return call[UsageHistory](ctx, c, queryTimeout, http.MethodGet, "/v1/usage/history?"+q.Encode(), nil)
}
