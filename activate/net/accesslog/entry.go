// Package accesslog stores and reads the requests that the ingress has served, and defines their statistics.
//
// The log is a directory of numbered segments with one JSON object per line. Writers append whole lines to the newest segment and need
// no lock, so an old and a new proxy can write at the same time.
package accesslog

import (
	"net/netip"
	"time"
)

// Entry is the log record of one HTTP request. It contains no query string, cookie or password.
type Entry struct {
	Time     time.Time     `json:"time"`     // when the request's header had arrived
	Duration time.Duration `json:"duration"` // from Time to the end of the response
	ID       string        `json:"id"`       // the X-Request-Id that the service and the client got
	Client   netip.Addr    `json:"client"`
	User     string        `json:"user,omitempty"` // the user name, if the request passed basic authentication
	Protocol string        `json:"protocol"`       // such as HTTP/2.0
	TLS      bool          `json:"tls,omitempty"`
	Method   string        `json:"method"`
	Host     string        `json:"host"`
	Path     string        `json:"path"`
	Status   int           `json:"status"`
	// RequestBytes and ResponseBytes count only the bodies, without headers, chunk sizes, HTTP/2 and HTTP/3 framing, or TLS. After an upgrade, such
	// as to WebSocket, every byte of the new protocol counts.
	RequestBytes  int64   `json:"request_bytes"`
	ResponseBytes int64   `json:"response_bytes"`
	UserAgent     string  `json:"user_agent,omitempty"`
	System        string  `json:"system,omitempty"`
	Site          string  `json:"site,omitempty"` // the first host name of the ingress that served the request
	Service       string  `json:"service,omitempty"`
	Upstream      string  `json:"upstream,omitempty"` // the ID of the node to which the ingress forwarded the request
	Retries       int     `json:"retries,omitempty"`
	Failure       Failure `json:"failure,omitempty"`
	// Wait is how long the request waited for the service, until the response began or the client left. It includes time in the max_requests queue,
	// and excludes the time that the client took to send the body.
	Wait time.Duration `json:"wait,omitempty"`
	// Occupied is how long the instance was tied up waiting for the client to send a body that the ingress did not buffer.
	Occupied time.Duration `json:"-"`
	// Page means that the request was a browser navigation. MayWait means that its path has a long timeout, so slow responses are expected.
	Page    bool `json:"-"`
	MayWait bool `json:"-"`
}

// StatusClientLeft is logged for a request whose client disconnected before the response began. nginx uses the same number.
const StatusClientLeft = 499

// Failure says why the ingress refused a request or a connection, or why a response is incomplete.
type Failure string

// Failures of requests.
const (
	BadRequest      Failure = "bad-request"
	UnknownHost     Failure = "unknown-host"
	UnknownPath     Failure = "unknown-path"
	Misdirected     Failure = "misdirected"
	NotAllowed      Failure = "not-allowed"
	Unauthorized    Failure = "unauthorized"
	AuthFailed      Failure = "auth-failed"
	TooLarge        Failure = "too-large"
	Maintenance     Failure = "maintenance"
	Overloaded      Failure = "overloaded"
	Unavailable     Failure = "unavailable"
	UpstreamFailed  Failure = "upstream-failed"
	UpstreamTimeout Failure = "upstream-timeout"
	NotSynced       Failure = "not-synced"
	ClientLeft      Failure = "client-left"
	ClientTimeout   Failure = "client-timeout"
)

// Failures of connections. They are counted, but get no log entry.
const (
	NoCertificate      Failure = "no-certificate"
	TooManyConnections Failure = "too-many-connections"
)
