package api

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"time"
)

// DrillRequest is the body of POST /v1/drills and POST /v1/drills/accept.
type DrillRequest struct {
	System  string `json:"system,omitempty"`
	Service string `json:"service"`
	Remote  string `json:"remote,omitempty"` // "": one whose drill did not pass, or was longest ago
	Node    string `json:"node,omitempty"`   // name; "": the leader chooses
	Random  bool   `json:"random,omitempty"` // any backup with the service, and not the newest
	// Exempt and Watch are for POST /v1/drills/accept: a table that may shrink from now on, or one that no longer may. No other loss is accepted then.
	Exempt string `json:"exempt,omitempty"`
	Watch  string `json:"watch,omitempty"`
}

// DrillVerdict is the result of a drill.
type DrillVerdict string

// Verdicts of drills.
const (
	DrillPassed  DrillVerdict = "passed"
	DrillFailed  DrillVerdict = "failed"
	DrillShrunk  DrillVerdict = "shrunk"  // the service works, with far fewer data than before
	DrillUntried DrillVerdict = "untried" // nothing is known about the backup
)

// Drill is an attempt to bring a service back from a remote, cut off from production.
type Drill struct {
	System     string       `json:"system"`
	Service    string       `json:"service"`
	Verdict    DrillVerdict `json:"verdict"`
	Reason     string       `json:"reason,omitempty"`
	Remote     string       `json:"remote"`
	Backup     string       `json:"backup,omitempty"`
	Generation uint64       `json:"generation,omitempty"` // of the snapshot
	Taken      time.Time    `json:"taken,omitzero"`       // when the snapshot was
	// Target is the time to which the archive of a PostgreSQL server was recovered.
	Target time.Time `json:"target,omitzero"`
	Node   string    `json:"node,omitempty"`
	At     time.Time `json:"at"`
	// RestoreSeconds run from the first request to the remote until the service was healthy.
	RestoreSeconds float64          `json:"restore_seconds,omitempty"`
	Verify         []string         `json:"verify,omitempty"`
	Amounts        map[string]int64 `json:"amounts,omitempty"` // "bytes", "files", "rows.TABLE"
	Notes          []string         `json:"notes,omitempty"`
	// Stores are the services with data for which the drill counts, first the one that was asked for.
	Stores []DrilledStore `json:"stores,omitempty"`
	// LeftOut are the services of the application that it did not test.
	LeftOut DrillOmissions `json:"left_out,omitempty"`
}

// DrilledStore is the result of a drill for one service with data.
type DrilledStore struct {
	Service    string       `json:"service"`
	Verdict    DrillVerdict `json:"verdict"`
	Generation uint64       `json:"generation,omitempty"` // of the snapshot
	Taken      time.Time    `json:"taken,omitzero"`       // when the snapshot was
}

// DrillOmission is a service that a drill has left out.
type DrillOmission struct {
	Service string `json:"service"`
	Reason  string `json:"reason"`
}

// DrillOmissions are sorted by service.
type DrillOmissions []DrillOmission

// String names all services before the reasons, which may be long; "" if there is none.
func (all DrillOmissions) String() string {
	var names, reasons []string
	for _, o := range all {
		names = append(names, o.Service)
		reasons = append(reasons, o.Service+": "+o.Reason)
	}
	switch len(all) {
	case 0:
		return ""
	case 1:
		return "it left out " + reasons[0]
	}
	return fmt.Sprintf("it left out %s (%s)", strings.Join(names, ", "), strings.Join(reasons, "; "))
}

// String returns the result for people.
func (d Drill) String() string {
	what := fmt.Sprintf("drill of %s from remote %s", d.Service, d.Remote)
	if !d.Target.IsZero() {
		what += ", at " + d.Target.UTC().Format(time.RFC3339Nano) + " of its WAL archive,"
	}
	switch d.Verdict {
	case DrillPassed:
		if d.Reason != "" {
			return fmt.Sprintf("%s passed: snapshot %d is intact; %s", what, d.Generation, d.Reason)
		}
		return fmt.Sprintf("%s passed: snapshot %d was restored on %s in %.1fs", what, d.Generation, d.Node, max(d.RestoreSeconds, 0.1))
	case DrillShrunk:
		return what + " found that the data has shrunk: " + d.Reason
	case DrillFailed:
		return what + " failed: " + d.Reason
	default:
		return what + " could not try: " + d.Reason
	}
}

// DrillEvent is a line of the answer to POST /v1/drills. The last one has Result or Error.
type DrillEvent struct {
	Step   string `json:"step,omitempty"`
	Done   int64  `json:"done,omitempty"` // bytes of a step that fetches
	Total  int64  `json:"total,omitempty"`
	Result *Drill `json:"result,omitempty"`
	Error  *Error `json:"error,omitempty"`
}

// AcceptedShrink is the answer to POST /v1/drills/accept.
type AcceptedShrink struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Shrink  string `json:"shrink"`           // "": there was none
	Exempt  string `json:"exempt,omitempty"` // the tables that may shrink, with commas between
}

// Drill runs a drill and streams its steps. Once begun, it goes on without the client.
func (c *Client) Drill(ctx context.Context, req DrillRequest) iter.Seq2[DrillEvent, error] {
	return stream(ctx, c, http.MethodPost, "/v1/drills", req, func(ev DrillEvent) bool { return ev.Result != nil }, nil)
}

// AcceptShrink makes what the last drill has counted the measure for later ones.
func (c *Client) AcceptShrink(ctx context.Context, req DrillRequest) (AcceptedShrink, error) {
	return call[AcceptedShrink](ctx, c, stateTimeout, http.MethodPost, "/v1/drills/accept", req)
}
