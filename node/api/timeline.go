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
	TimelineOffsite      TimelineKind = "offsite" // a service's newest snapshot was uploaded to a backup remote
	TimelineBackup       TimelineKind = "backup"  // a backup of the whole cluster, so the entry has no system
	TimelineDrill        TimelineKind = "drill"
)

// TimelineResult says whether the action in a TimelineEntry succeeded.
type TimelineResult string

// Values of TimelineResult.
const (
	TimelineOK      TimelineResult = "ok"
	TimelineFailed  TimelineResult = "failed"
	TimelineUnknown TimelineResult = "unknown" // the action is still running, or could not be attempted
)

// TimelineEntry is a row of GET /v1/timeline: one snapshot, verification, backup or restore drill.
type TimelineEntry struct {
	At         time.Time      `json:"at"`
	Kind       TimelineKind   `json:"kind"`
	Result     TimelineResult `json:"result"`
	System     string         `json:"system,omitempty"`
	Service    string         `json:"service,omitempty"`
	Generation uint64         `json:"generation,omitempty"` // number of the snapshot
	Node       string         `json:"node,omitempty"`       // node name
	Remote     string         `json:"remote,omitempty"`
	Size       int64          `json:"size,omitempty"` // bytes
	Message    string         `json:"message" text:"message"`
}

// Timeline lists snapshots, backups and restore drills, newest first. An empty system or service matches all. It contacts no backup remote.
func (c *Client) Timeline(ctx context.Context, system, service string) ([]TimelineEntry, error) {
	return call[[]TimelineEntry](ctx, c, queryTimeout, http.MethodGet, "/v1/timeline?"+url.Values{"system": {system}, "service": {service}}.Encode(), nil)
}
