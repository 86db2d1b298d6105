package accesslog

import "time"

// Stats are the counts of one proxy since its start. Only the model decides how many there are, never a client.
type Stats struct {
	Since       time.Time          `json:"since"`
	Connections int                `json:"connections"` // open now
	Active      int                `json:"active"`      // requests in progress
	Held        int                `json:"held"`        // requests that wait for an instance
	Dropped     uint64             `json:"dropped"`     // entries that the log lost, because the disk was slow or full
	Failures    map[Failure]uint64 `json:"failures,omitempty"`
	Sites       []SiteStats        `json:"sites,omitempty"` // sorted
}

// SiteStats count the ended requests of one site for one service.
type SiteStats struct {
	System        string    `json:"system"`   // "" for unknown hosts
	Site          string    `json:"site"`     // as in Entry
	Service       string    `json:"service"`  // "" for redirects and refusals
	Requests      [5]uint64 `json:"requests"` // by class of status, 1xx to 5xx
	RequestBytes  uint64    `json:"request_bytes"`
	ResponseBytes uint64    `json:"response_bytes"`
	Retries       uint64    `json:"retries"`
	Abandoned     uint64    `json:"abandoned,omitempty"` // see Entry.IsAbandoned
	// Latency counts requests by the time until their response began. Each counts once, at the first of LatencyBounds that it does not
	// exceed, or else in the last element.
	Latency    [len(LatencyBounds) + 1]uint64 `json:"latency"`
	LatencySum time.Duration                  `json:"latency_sum"`
}

// LatencyBounds are the upper bounds of SiteStats.Latency.
var LatencyBounds = [...]time.Duration{
	time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second, 30 * time.Second,
}
