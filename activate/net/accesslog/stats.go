package accesslog

import "time"

// Stats are the ingress counters of one proxy since it started. The number of series depends only on the deployed sites, never on what clients send.
type Stats struct {
	Since       time.Time          `json:"since"`
	Connections int                `json:"connections"` // client connections that are currently open
	Active      int                `json:"active"`      // requests in progress
	Held        int                `json:"held"`        // requests that are waiting for a service instance to become available
	Dropped     uint64             `json:"dropped"`     // entries that the log lost, because the disk was slow or full
	Failures    map[Failure]uint64 `json:"failures,omitempty"`
	Sites       []SiteStats        `json:"sites,omitempty"` // sorted, so that the order is stable
}

// SiteStats counts the finished requests of one site to one service.
type SiteStats struct {
	System        string    `json:"system"`   // empty for requests to unknown hosts
	Site          string    `json:"site"`     // the first host name of the ingress that served the requests
	Service       string    `json:"service"`  // empty for redirects and refused requests
	Requests      [5]uint64 `json:"requests"` // by status class, 1xx to 5xx
	RequestBytes  uint64    `json:"request_bytes"`
	ResponseBytes uint64    `json:"response_bytes"`
	Retries       uint64    `json:"retries"`
	Abandoned     uint64    `json:"abandoned,omitempty"` // requests whose client gave up after a long wait (see Entry.IsAbandoned)
	// Latency is a non-cumulative histogram of the time until the response began. Its buckets end at LatencyBounds; the last is unbounded.
	Latency    [len(LatencyBounds) + 1]uint64 `json:"latency"`
	LatencySum time.Duration                  `json:"latency_sum"`
}

// LatencyBounds are the upper bounds of the buckets of SiteStats.Latency.
var LatencyBounds = [...]time.Duration{
	time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second, 30 * time.Second,
}
