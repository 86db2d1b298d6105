package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// TimelineKind says what a TimelineEntry is about.
type TimelineKind string

// Values of TimelineKind.
const (
	TimelineSnapshot     TimelineKind = "snapshot"
	TimelineVerification TimelineKind = "verification"
	TimelineOffsite      TimelineKind = "offsite" // the upload of a service's newest copy on a remote
	TimelineBackup       TimelineKind = "backup"  // of the whole cluster, so it has no system
	TimelineDrill        TimelineKind = "drill"
)

// TimelineResult is the verdict on a TimelineEntry.
type TimelineResult string

// Values of TimelineResult.
const (
	TimelineOK      TimelineResult = "ok"
	TimelineFailed  TimelineResult = "failed"
	TimelineUnknown TimelineResult = "unknown" // it is under way, or could not be tried
)

// TimelineEntry is a row of GET /v1/timeline: something that was done to keep data safe.
type TimelineEntry struct {
	At         time.Time      `json:"at"`
	Kind       TimelineKind   `json:"kind"`
	Result     TimelineResult `json:"result"`
	System     string         `json:"system,omitempty"`
	Service    string         `json:"service,omitempty"`
	Generation uint64         `json:"generation,omitempty"` // of the snapshot
	Node       string         `json:"node,omitempty"`       // name
	Remote     string         `json:"remote,omitempty"`
	Size       int64          `json:"size,omitempty"` // bytes
	Message    string         `json:"message"`
}

// Timeline lists snapshots, backups and drills, the newest first. An empty name does not restrict. No remote is asked.
func (c *Client) Timeline(ctx context.Context, system, service string) ([]TimelineEntry, error) {
	return call[[]TimelineEntry](ctx, c, queryTimeout, http.MethodGet, "/v1/timeline?"+url.Values{"system": {system}, "service": {service}}.Encode(), nil)
}
