package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Ingress describes a deployed ingress, which publishes services under host names.
type Ingress struct {
	System       string        `json:"system"`
	Hosts        []string      `json:"hosts"`        // host names in ASCII; the first is the name of the ingress
	URLs         []string      `json:"urls"`         // one for each host
	TLS          string        `json:"tls"`          // auto|local|own|off
	Certificates []Certificate `json:"certificates"` // one for each host; none without TLS
	Maintenance  bool          `json:"maintenance"`
	Paths        []IngressPath `json:"paths"` // sorted by prefix
	Nodes        []IngressNode `json:"nodes"` // the nodes that should serve the ingress
	// Plain lists the hosts that have switched to HTTPS, but are still served by plain HTTP until their first certificate arrives.
	Plain []string `json:"plain,omitempty"`
	// Losses has one message for each host name whose DNS records send clients to nodes that cannot serve it.
	Losses []string `json:"losses,omitempty"`

	Floating []Address     `json:"floating,omitempty"`
	Records  []HostRecords `json:"records,omitempty"` // one entry for each host, if the cluster manages its DNS records
	// Faults has one message for each problem with Floating or Records.
	Faults []string `json:"faults,omitempty"`

	// ApproveHosts is the path at which the service approves further hosts. ApprovedHosts counts them, and GET /v1/certificates lists them.
	ApproveHosts  string `json:"approve_hosts,omitempty"`
	ApprovedHosts int    `json:"approved_hosts,omitempty"`
}

// IngressPath says what happens to the requests below a prefix.
type IngressPath struct {
	Prefix         string           `json:"prefix"`
	StripPrefix    bool             `json:"strip_prefix,omitempty"`
	Backends       []IngressBackend `json:"backends"`
	Protocol       string           `json:"protocol"` // http|h2c|https
	Redirect       string           `json:"redirect,omitempty"`
	Allow          []string         `json:"allow,omitempty"` // client networks that may connect; empty means all
	Users          []string         `json:"users,omitempty"` // user names for basic authentication
	MaxBody        int64            `json:"max_body,omitempty"`
	Exact          bool             `json:"exact,omitempty"`        // the prefix must match the whole path
	TextPrefix     bool             `json:"text_prefix,omitempty"`  // the prefix may end inside a segment of the path
	Files          string           `json:"files,omitempty"`        // PACKAGE/PATH of the static files that are served
	Upstream       string           `json:"upstream,omitempty"`     // HOST:PORT of an external server that is used instead of backends
	ForwardAuth    string           `json:"forward_auth,omitempty"` // the service or external server that authenticates requests
	Affinity       string           `json:"affinity,omitempty"`     // cookie|address
	Compress       bool             `json:"compress,omitempty"`
	BufferRequests int64            `json:"buffer_requests,omitempty"` // bytes
	BufferUploads  bool             `json:"buffer_uploads,omitempty"`
	MaxRequests    int              `json:"max_requests,omitempty"` // limit of concurrent requests per instance
	// RedirectRules has the patterns of the URLs that are redirected. With OnlyRedirects, other requests get status 404.
	RedirectRules []string `json:"redirect_rules,omitempty"`
	OnlyRedirects bool     `json:"only_redirects,omitempty"`
}

// IngressBackend is a service to which an ingress forwards requests.
type IngressBackend struct {
	Service   string   `json:"service"`
	Port      string   `json:"port"`
	Share     float64  `json:"share"`     // fraction of the path's requests, from 0 to 1
	Upstreams []string `json:"upstreams"` // names of the nodes on which the service is active or sleeping
	// ContainerPort is the port number inside the container, as in Reservation.
	ContainerPort int `json:"container_port,omitempty"`
}

// IngressNode is a node that should serve an ingress.
type IngressNode struct {
	Name  string `json:"name"`
	Host  string `json:"host"`
	Fault string `json:"fault,omitempty"` // why the node cannot serve the ingress, or why its status is unknown
	// Unbound is set if the node answered, and Fault concerns its listening ports or routes.
	Unbound bool `json:"unbound,omitempty"`
}

// IngressChange describes how a plan or a generation changes one ingress.
type IngressChange struct {
	Action  string   `json:"action"` // add|change|remove
	Host    string   `json:"host"`
	Reasons []string `json:"reasons" text:"message"`
}

// MaintenanceRequest is the body of POST /v1/ingress/maintenance.
type MaintenanceRequest struct {
	System string   `json:"system"`
	Hosts  []string `json:"hosts,omitempty"` // each host name selects its whole ingress; empty selects all ingresses of the system
	On     bool     `json:"on"`
}

// AccessEntry is one request in the ingress's access log. Several of its strings come from the client, and are untrusted.
type AccessEntry struct {
	At            time.Time `json:"at"` // when the request arrived
	Seconds       float64   `json:"seconds"`
	Node          string    `json:"node"` // name of the node that received the request
	ID            string    `json:"id"`   // the request's X-Request-Id
	Client        string    `json:"client"`
	User          string    `json:"user,omitempty"`
	Protocol      string    `json:"protocol"`
	TLS           bool      `json:"tls"`
	Method        string    `json:"method"`
	Host          string    `json:"host"`
	Path          string    `json:"path"` // without the query
	Status        int       `json:"status"`
	RequestBytes  int64     `json:"request_bytes"`  // size of the request body
	ResponseBytes int64     `json:"response_bytes"` // size of the response body
	UserAgent     string    `json:"user_agent,omitempty"`
	System        string    `json:"system,omitempty"` // empty if no system has the requested host
	Site          string    `json:"site,omitempty"`   // the host name as written in the model
	Service       string    `json:"service,omitempty"`
	Upstream      string    `json:"upstream,omitempty"` // name of the service's node
	Retries       int       `json:"retries,omitempty"`
	Failure       string    `json:"failure,omitempty"` // why the ingress refused the request, or why the response is incomplete
	// WaitSeconds is how long the service took to begin its response, excluding the time that the client spent sending the request.
	WaitSeconds float64 `json:"wait_seconds,omitempty"`
}

// AccessLog is the answer to GET /v1/ingress/log.
type AccessLog struct {
	Entries   []AccessEntry     `json:"entries"`             // in the order in which the requests ended
	Truncated bool              `json:"truncated,omitempty"` // older matching entries may have been left out
	Cursor    string            `json:"cursor"`              // pass it as the parameter "after" to get only newer entries
	Missing   map[string]string `json:"missing,omitempty"`   // by node name, why that node's entries are missing
}

// AccessLogQuery selects entries of the access log.
type AccessLogQuery struct {
	System              string
	All                 bool // include all systems, and requests for unknown hosts
	Host, Service, Node string
	MinStatus           int
	Since               time.Time
	Tail                int           // number of newest entries; if negative, as many as fit in one response
	After               string        // an AccessLog's Cursor
	SlowerThan          time.Duration // minimum AccessEntry.WaitSeconds
}

// Ingresses returns the ingresses of a system, or of all systems that the caller may see if system is "".
func (c *Client) Ingresses(ctx context.Context, system string) ([]Ingress, error) {
	return call[[]Ingress](ctx, c, queryTimeout, http.MethodGet, "/v1/ingress?"+url.Values{"system": {system}}.Encode(), nil)
}

// SetMaintenance switches maintenance pages on or off, and returns the system's ingresses.
func (c *Client) SetMaintenance(ctx context.Context, req MaintenanceRequest) ([]Ingress, error) {
	return call[[]Ingress](ctx, c, changeTimeout, http.MethodPost, "/v1/ingress/maintenance", req)
}

// AccessLog returns the newest requests that match, from all nodes.
func (c *Client) AccessLog(ctx context.Context, query AccessLogQuery) (AccessLog, error) {
	q := url.Values{"tail": {tailText(query.Tail)}, "all": {strconv.FormatBool(query.All)}, "status": {strconv.Itoa(query.MinStatus)}}
	optional := map[string]any{"system": query.System, "host": query.Host, "service": query.Service, "node": query.Node, "after": query.After,
		"slower_than": max(query.SlowerThan, 0), "since": query.Since}
	return call[AccessLog](ctx, c, changeTimeout, http.MethodGet, "/v1/ingress/log?"+encodeQuery(q, optional), nil)
}
