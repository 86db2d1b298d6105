// Package accesslog stores and reads the requests that the ingress has served, and defines their statistics.
//
// The log is a directory of numbered segments with one JSON object per line. Writers append whole lines to the newest segment and need
// no lock, so an old and a new proxy can write at the same time.
package accesslog

import (
	"net/netip"
	"time"
)

// Entry is one request. It has no query string, cookie or password.
type Entry struct {
	Time     time.Time     `json:"time"`     // when the request's header had arrived
	Duration time.Duration `json:"duration"` // from Time to the end of the response
	ID       string        `json:"id"`       // the X-Request-Id that the service and the client got
	Client   netip.Addr    `json:"client"`
	User     string        `json:"user,omitempty"` // who passed basic authentication
	Protocol string        `json:"protocol"`       // such as HTTP/2.0
	TLS      bool          `json:"tls,omitempty"`
	Method   string        `json:"method"`
	Host     string        `json:"host"`
	Path     string        `json:"path"`
	Status   int           `json:"status"`
	// RequestBytes were read from the request's body, and ResponseBytes were written to the response's. Headers, chunk sizes, frames of
	// HTTP/2 and 3, and TLS do not count. After an upgrade, as to WebSocket, every byte of the new protocol counts.
	RequestBytes  int64   `json:"request_bytes"`
	ResponseBytes int64   `json:"response_bytes"`
	UserAgent     string  `json:"user_agent,omitempty"`
	System        string  `json:"system,omitempty"`
	Site          string  `json:"site,omitempty"` // the first host of its ingress
	Service       string  `json:"service,omitempty"`
	Upstream      string  `json:"upstream,omitempty"` // the id of the node that got the request
	Retries       int     `json:"retries,omitempty"`
	Failure       Failure `json:"failure,omitempty"`
	// Wait is how long it was the service's turn, until its response began or the client left. The time in the queue of
	// max_requests counts, and the time in which the client sent does not.
	Wait time.Duration `json:"wait,omitempty"`
	// Occupied is how long the instance waited for the client to send a body that was not spooled.
	Occupied time.Duration `json:"-"`
	// Page says that a browser has navigated to it. MayWait says that the model expects its path to be slow.
	Page    bool `json:"-"`
	MayWait bool `json:"-"`
}

// StatusClientLeft is the status of a request whose client left before the response began. The number is nginx's.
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

// Failures of connections. They are counted, but have no entry.
const (
	NoCertificate      Failure = "no-certificate"
	TooManyConnections Failure = "too-many-connections"
)
