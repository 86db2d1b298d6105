package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Ingress is an ingress block that is in force.
type Ingress struct {
	System       string        `json:"system"`
	Hosts        []string      `json:"hosts"`        // in ASCII; the first one names the ingress
	URLs         []string      `json:"urls"`         // one for each host
	TLS          string        `json:"tls"`          // auto|local|own|off
	Certificates []Certificate `json:"certificates"` // one for each host; none without TLS
	Maintenance  bool          `json:"maintenance"`
	Paths        []IngressPath `json:"paths"` // in the order of their prefixes
	Nodes        []IngressNode `json:"nodes"` // that should serve it
	// Plain has the hosts that were served by plain HTTP, and stay so until they have a certificate.
	Plain []string `json:"plain,omitempty"`
	// Losses has a sentence for each host whose visitors arrive at nodes that cannot serve it.
	Losses []string `json:"losses,omitempty"`

	Floating []Address     `json:"floating,omitempty"`
	Records  []HostRecords `json:"records,omitempty"` // one for each host, if the cluster keeps them
	// Faults has a sentence for each problem of Floating and Records.
	Faults []string `json:"faults,omitempty"`
}

// IngressPath says what happens to the requests below a prefix.
type IngressPath struct {
	Prefix         string           `json:"prefix"`
	StripPrefix    bool             `json:"strip_prefix,omitempty"`
	Backends       []IngressBackend `json:"backends"`
	Protocol       string           `json:"protocol"` // http|h2c|https
	Redirect       string           `json:"redirect,omitempty"`
	Allow          []string         `json:"allow,omitempty"` // networks of clients; none = all
	Users          []string         `json:"users,omitempty"` // of basic authentication
	MaxBody        int64            `json:"max_body,omitempty"`
	Exact          bool             `json:"exact,omitempty"`        // the prefix is the whole path
	Files          string           `json:"files,omitempty"`        // PACKAGE/PATH; that package is the backend
	Upstream       string           `json:"upstream,omitempty"`     // HOST:PORT of a server outside the system, in place of backends
	ForwardAuth    string           `json:"forward_auth,omitempty"` // the service or the upstream that admits requests
	Affinity       string           `json:"affinity,omitempty"`     // cookie|address
	Compress       bool             `json:"compress,omitempty"`
	BufferRequests int64            `json:"buffer_requests,omitempty"` // bytes
	BufferUploads  bool             `json:"buffer_uploads,omitempty"`
	MaxRequests    int              `json:"max_requests,omitempty"` // in progress at one instance
}

// IngressBackend is a service that gets requests.
type IngressBackend struct {
	Service   string   `json:"service"`
	Port      string   `json:"port"`
	Share     float64  `json:"share"`     // of the path's requests, up to 1
	Upstreams []string `json:"upstreams"` // names of the nodes where it is active or asleep
	// ContainerPort is as in Reservation.
	ContainerPort int `json:"container_port,omitempty"`
}

// IngressNode is a node that should serve an ingress.
type IngressNode struct {
	Name  string `json:"name"`
	Host  string `json:"host"`
	Fault string `json:"fault,omitempty"` // why it cannot serve, or why that is unknown
	// Unbound says that the node has answered, and that Fault is about its ports or routes.
	Unbound bool `json:"unbound,omitempty"`
}

// IngressChange is what a plan or a generation does with an ingress.
type IngressChange struct {
	Action  string   `json:"action"` // add|change|remove
	Host    string   `json:"host"`
	Reasons []string `json:"reasons"`
}

// MaintenanceRequest is the body of POST /v1/ingress/maintenance.
type MaintenanceRequest struct {
	System string   `json:"system"`
	Hosts  []string `json:"hosts,omitempty"` // a host stands for its whole ingress; none = all of the system
	On     bool     `json:"on"`
}

// AccessEntry is a request that an ingress has answered. Clients choose several of its texts.
type AccessEntry struct {
	At            time.Time `json:"at"` // when it arrived
	Seconds       float64   `json:"seconds"`
	Node          string    `json:"node"` // name of the node that the client asked
	ID            string    `json:"id"`   // its X-Request-Id
	Client        string    `json:"client"`
	User          string    `json:"user,omitempty"`
	Protocol      string    `json:"protocol"`
	TLS           bool      `json:"tls"`
	Method        string    `json:"method"`
	Host          string    `json:"host"`
	Path          string    `json:"path"` // without the query
	Status        int       `json:"status"`
	RequestBytes  int64     `json:"request_bytes"`  // of the body
	ResponseBytes int64     `json:"response_bytes"` // of the body
	UserAgent     string    `json:"user_agent,omitempty"`
	System        string    `json:"system,omitempty"` // "" for an unknown host
	Site          string    `json:"site,omitempty"`   // the host as the model has it
	Service       string    `json:"service,omitempty"`
	Upstream      string    `json:"upstream,omitempty"` // name of the service's node
	Retries       int       `json:"retries,omitempty"`
	Failure       string    `json:"failure,omitempty"` // why the ingress refused it, or why the response is incomplete
	// WaitSeconds is how long the service took to begin its response, without the time in which the client sent.
	WaitSeconds float64 `json:"wait_seconds,omitempty"`
}

// AccessLog is the answer to GET /v1/ingress/log.
type AccessLog struct {
	Entries   []AccessEntry     `json:"entries"`             // in the order in which they ended
	Truncated bool              `json:"truncated,omitempty"` // earlier entries may match too
	Cursor    string            `json:"cursor"`              // send it as after, to get only newer entries
	Missing   map[string]string `json:"missing,omitempty"`   // why the entries of nodes are missing, by name
}

// AccessLogQuery selects entries of the access log.
type AccessLogQuery struct {
	System              string
	All                 bool // of all systems, and of unknown hosts
	Host, Service, Node string
	MinStatus           int
	Since               time.Time
	Tail                int           // negative: as many as one answer holds
	After               string        // an AccessLog's Cursor
	SlowerThan          time.Duration // by WaitSeconds
}

// Ingresses returns the ingresses of a system, or with "" of all that the caller may see.
func (c *Client) Ingresses(ctx context.Context, system string) ([]Ingress, error) {
	return call[[]Ingress](ctx, c, queryTimeout, http.MethodGet, "/v1/ingress?"+url.Values{"system": {system}}.Encode(), nil)
}

// SetMaintenance switches maintenance pages, and returns the system's ingresses.
func (c *Client) SetMaintenance(ctx context.Context, req MaintenanceRequest) ([]Ingress, error) {
	return call[[]Ingress](ctx, c, changeTimeout, http.MethodPost, "/v1/ingress/maintenance", req)
}

// AccessLog returns the newest requests that match, from all nodes.
func (c *Client) AccessLog(ctx context.Context, query AccessLogQuery) (AccessLog, error) {
	q := url.Values{"tail": {tailText(query.Tail)}, "all": {strconv.FormatBool(query.All)}, "status": {strconv.Itoa(query.MinStatus)}}
	for name, value := range map[string]string{"system": query.System, "host": query.Host, "service": query.Service, "node": query.Node, "after": query.After} {
		if value != "" {
			q.Set(name, value)
		}
	}
	if query.SlowerThan > 0 {
		q.Set("slower_than", query.SlowerThan.String())
	}
	if !query.Since.IsZero() {
		q.Set("since", query.Since.UTC().Format(time.RFC3339Nano))
	}
	return call[AccessLog](ctx, c, changeTimeout, http.MethodGet, "/v1/ingress/log?"+q.Encode(), nil)
}
