package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Stalls has the fractions of time, from 0 to 1, that a machine's tasks spent waiting for a resource. Unmeasured values are absent.
type Stalls struct {
	CPU    *float64 `json:"cpu,omitempty"`    // some task waited for a CPU, or was throttled by the machine's CPU quota
	Memory *float64 `json:"memory,omitempty"` // all tasks waited for memory
	Disk   *float64 `json:"disk,omitempty"`   // all tasks waited for a disk
	Steal  *float64 `json:"steal,omitempty"`  // the hypervisor gave the CPUs to other virtual machines
}

// ConsumerUsage is the share of a node's resources that one consumer, such as a service or a build, has used.
type ConsumerUsage struct {
	Node string `json:"node,omitempty"` // node name
	// Work is the kind of consumer: service, build, verification, drill, isonomia (its own processes), or other (the rest of the machine).
	Work    string    `json:"work"`
	System  string    `json:"system,omitempty"`
	Service string    `json:"service,omitempty"` // absent in the entry that sums up all unlisted services
	Used    Resources `json:"used"`              // mean CPU usage and peak memory usage
	DiskIO  *float64  `json:"disk_io,omitempty"` // bytes read and written per second
	Kills   int       `json:"kills,omitempty"`   // number of out-of-memory kills

	PeakCPU      *float64  `json:"peak_cpu,omitempty"` // cores used in the busiest minute
	PeakCPUAt    time.Time `json:"peak_cpu_at,omitzero"`
	PeakMemoryAt time.Time `json:"peak_memory_at,omitzero"`
}

// Responses summarizes completed ingress requests. Latency is measured until the response began or the client disconnected.
type Responses struct {
	Requests    int64    `json:"requests"`
	Failed      int64    `json:"failed"` // requests with a status of 500 or more, or whose client gave up
	MeanSeconds float64  `json:"mean_seconds"`
	P95Seconds  *float64 `json:"p95_seconds,omitempty"` // 95th percentile of the latency, rounded up; absent above 30 s
}

// SiteUsage has the request statistics of a service that an ingress publishes.
type SiteUsage struct {
	System    string    `json:"system"`
	Service   string    `json:"service"` // empty in the entry that sums up all unlisted services
	Responses Responses `json:"responses"`
}

// UsageReport is the answer of GET /v1/usage/report: resource usage during a time range within the last week.
type UsageReport struct {
	Since       time.Time       `json:"since"`
	Until       time.Time       `json:"until"`
	StepSeconds int64           `json:"step_seconds"` // length of each UsagePeriod
	Nodes       []NodeReport    `json:"nodes"`        // sorted by node name
	Consumers   []ConsumerUsage `json:"consumers"`    // totals for the whole range, sorted by node, system and service
	Sites       []SiteUsage     `json:"sites"`        // totals for the whole range, sorted by system and service
}

// NodeReport is the usage over time of one machine, or of the requested service on that machine.
type NodeReport struct {
	Node    string        `json:"node"`              // node name
	Periods []UsagePeriod `json:"periods"`           // oldest first; periods without samples are left out
	Missing string        `json:"missing,omitempty"` // why the node returned no samples
}

// UsagePeriod sums up a node's samples of one or more minutes.
type UsagePeriod struct {
	At        time.Time    `json:"at"`                 // start of the period, a multiple of the step since 1970
	Seconds   float64      `json:"seconds"`            // seconds of the period that were measured
	Used      Resources    `json:"used"`               // mean CPU usage and peak memory usage
	Own       Resources    `json:"own,omitzero"`       // like Used, but only for Isonomia's own processes
	Stalls    Stalls       `json:"stalls,omitzero"`    // the worst minute's value for each resource
	Traffic   *TrafficRate `json:"traffic,omitempty"`  // only in a report on one service
	Responses Responses    `json:"responses,omitzero"` // statistics of the requests that arrived at this node
	Kills     int          `json:"kills,omitempty"`    // number of out-of-memory kills
	WorstAt   time.Time    `json:"worst_at,omitzero"`  // the period's worst minute, if it had an out-of-memory kill or a stall of at least 10 %
	// Largest is the consumer that was killed, or used the most of the scarce resource, in the worst minute. By default, CPU is compared.
	Largest *ConsumerUsage `json:"largest,omitempty"`
	// Slowest is the service and minute in which clients waited longest in total.
	Slowest *SiteUsage `json:"slowest,omitempty"`
}

// UsageReportQuery selects a UsageReport. All fields are optional.
type UsageReportQuery struct {
	Since, Until          time.Time
	System, Service, Node string
	Periods               int // approximate number of periods to return
}

// UsageReport returns the resource usage of nodes and services during a time range within the last week.
func (c *Client) UsageReport(ctx context.Context, query UsageReportQuery) (UsageReport, error) {
	q := url.Values{"system": {query.System}, "service": {query.Service}, "node": {query.Node}, "periods": {strconv.Itoa(query.Periods)}}
	for name, at := range map[string]time.Time{"since": query.Since, "until": query.Until} {
		if !at.IsZero() {
			q.Set(name, at.UTC().Format(time.RFC3339))
		}
	}
	return call[UsageReport](ctx, c, changeTimeout, http.MethodGet, "/v1/usage/report?"+q.Encode(), nil)
}
