package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Stalls are the shares of the time, from 0 to 1, in which a machine's work has waited. What its kernel does not count is absent.
type Stalls struct {
	CPU    *float64 `json:"cpu,omitempty"`    // some task waited for a processor, or for the machine's quota
	Memory *float64 `json:"memory,omitempty"` // all tasks waited for memory
	Disk   *float64 `json:"disk,omitempty"`   // all tasks waited for a disk
	Steal  *float64 `json:"steal,omitempty"`  // the host gave the processors to other guests
}

// ConsumerUsage is what something has used of a node.
type ConsumerUsage struct {
	Node string `json:"node,omitempty"` // name
	// Work is service, build, verification, drill, isonomia for its own processes, or other for the rest of the machine.
	Work    string    `json:"work"`
	System  string    `json:"system,omitempty"`
	Service string    `json:"service,omitempty"` // absent for the sum of services that are not named
	Used    Resources `json:"used"`              // the mean of cpu, and the peak of memory
	DiskIO  *float64  `json:"disk_io,omitempty"` // bytes read and written per second
	Kills   int       `json:"kills,omitempty"`   // for lack of memory

	PeakCPU      *float64  `json:"peak_cpu,omitempty"` // cores, in its busiest minute
	PeakCPUAt    time.Time `json:"peak_cpu_at,omitzero"`
	PeakMemoryAt time.Time `json:"peak_memory_at,omitzero"`
}

// Responses describe ended requests of the ingress, by the time until the response began or the client left.
type Responses struct {
	Requests    int64    `json:"requests"`
	Failed      int64    `json:"failed"` // with a status from 500, or their clients gave up
	MeanSeconds float64  `json:"mean_seconds"`
	P95Seconds  *float64 `json:"p95_seconds,omitempty"` // a round time that 95 % did not exceed; absent above 30 s
}

// SiteUsage has the requests for a published service.
type SiteUsage struct {
	System    string    `json:"system"`
	Service   string    `json:"service"` // empty for the sum of services that are not named
	Responses Responses `json:"responses"`
}

// UsageReport is the answer of GET /v1/usage/report: a time within the last week.
type UsageReport struct {
	Since       time.Time       `json:"since"`
	Until       time.Time       `json:"until"`
	StepSeconds int64           `json:"step_seconds"` // the length of a period
	Nodes       []NodeReport    `json:"nodes"`        // by name
	Consumers   []ConsumerUsage `json:"consumers"`    // in the whole time; by node, system and service
	Sites       []SiteUsage     `json:"sites"`        // in the whole time; by system and service
}

// NodeReport is the course of a machine, or of the service that was asked for on that machine.
type NodeReport struct {
	Node    string        `json:"node"`              // name
	Periods []UsagePeriod `json:"periods"`           // oldest first; those without samples are left out
	Missing string        `json:"missing,omitempty"` // why it gave no samples
}

// UsagePeriod sums up a node's samples of one or more minutes.
type UsagePeriod struct {
	At        time.Time    `json:"at"`                 // its beginning, a multiple of the step since 1970
	Seconds   float64      `json:"seconds"`            // that were measured
	Used      Resources    `json:"used"`               // the mean of cpu, and the peak of memory
	Own       Resources    `json:"own,omitzero"`       // the same for Isonomia's own processes
	Stalls    Stalls       `json:"stalls,omitzero"`    // each in its worst minute
	Traffic   *TrafficRate `json:"traffic,omitempty"`  // only of a service
	Responses Responses    `json:"responses,omitzero"` // to the requests that arrived at this node
	Kills     int          `json:"kills,omitempty"`    // for lack of memory
	WorstAt   time.Time    `json:"worst_at,omitzero"`  // its worst minute, if that had a kill or a stall of a tenth
	// Largest used the most of what the machine lacked in its worst minute, or was killed then. Without a lack, the processor counts.
	Largest *ConsumerUsage `json:"largest,omitempty"`
	// Slowest is the minute of one service in which its visitors together waited longest.
	Slowest *SiteUsage `json:"slowest,omitempty"`
}

// UsageReportQuery selects a UsageReport. All fields are optional.
type UsageReportQuery struct {
	Since, Until          time.Time
	System, Service, Node string
	Periods               int // about how many
}

// UsageReport returns what nodes and services have used in a time within the last week.
func (c *Client) UsageReport(ctx context.Context, query UsageReportQuery) (UsageReport, error) {
	q := url.Values{"system": {query.System}, "service": {query.Service}, "node": {query.Node}, "periods": {strconv.Itoa(query.Periods)}}
	for name, at := range map[string]time.Time{"since": query.Since, "until": query.Until} {
		if !at.IsZero() {
			q.Set(name, at.UTC().Format(time.RFC3339))
		}
	}
	return call[UsageReport](ctx, c, changeTimeout, http.MethodGet, "/v1/usage/report?"+q.Encode(), nil)
}
