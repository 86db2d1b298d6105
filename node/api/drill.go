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
	Remote  string `json:"remote,omitempty"` // if empty, a remote whose last drill did not pass, or is the oldest
	Node    string `json:"node,omitempty"`   // node name; if empty, the leader chooses
	Random  bool   `json:"random,omitempty"` // test a random backup that contains the service, instead of the newest
	// Exempt and Watch apply to POST /v1/drills/accept. Exempt names a table that may shrink from now on, and Watch one that no longer may. With
	// either, no other decrease in data is accepted.
	Exempt string `json:"exempt,omitempty"`
	Watch  string `json:"watch,omitempty"`
}

// DrillVerdict is the result of a restore drill, which is a test restore of a backup.
type DrillVerdict string

// Values of DrillVerdict.
const (
	DrillPassed  DrillVerdict = "passed"
	DrillFailed  DrillVerdict = "failed"
	DrillShrunk  DrillVerdict = "shrunk"  // the restored service works, but has far less data than before
	DrillUntried DrillVerdict = "untried" // the drill could not run, so nothing is known about the backup
)

// Drill is a restore drill: an attempt to restore a service from a backup remote and start it in isolation from production.
type Drill struct {
	System     string       `json:"system"`
	Service    string       `json:"service"`
	Verdict    DrillVerdict `json:"verdict"`
	Reason     string       `json:"reason,omitempty" text:"message"`
	Remote     string       `json:"remote"`
	Backup     string       `json:"backup,omitempty"`
	Generation uint64       `json:"generation,omitempty"` // number of the restored snapshot
	Taken      time.Time    `json:"taken,omitzero"`       // when the restored snapshot was taken
	// Target is the point in time to which a PostgreSQL server's WAL archive was recovered.
	Target time.Time `json:"target,omitzero"`
	Node   string    `json:"node,omitempty"`
	At     time.Time `json:"at"`
	// RestoreSeconds is the time from the first request to the remote until the service was healthy.
	RestoreSeconds float64          `json:"restore_seconds,omitempty"`
	Verify         []string         `json:"verify,omitempty"`
	Amounts        map[string]int64 `json:"amounts,omitempty"` // sizes of the data, by measure: "bytes", "files" or "rows.TABLE"
	Notes          []string         `json:"notes,omitempty" text:"message"`
	// Stores lists the volumes and databases that the drill tested, starting with the requested service.
	Stores []DrilledStore `json:"stores,omitempty"`
	// LeftOut lists the application's services that the drill did not test.
	LeftOut DrillOmissions `json:"left_out,omitempty"`
}

// DrilledStore is the result of a restore drill for one volume or database.
type DrilledStore struct {
	Service    string       `json:"service"`
	Verdict    DrillVerdict `json:"verdict"`
	Generation uint64       `json:"generation,omitempty"` // number of the restored snapshot
	Taken      time.Time    `json:"taken,omitzero"`       // when the restored snapshot was taken
}

// DrillOmission is a service that a restore drill did not test, with the reason.
type DrillOmission struct {
	Service string `json:"service"`
	Reason  string `json:"reason" text:"message"`
}

// DrillOmissions lists the services that a restore drill did not test, sorted by name.
type DrillOmissions []DrillOmission

// String lists the untested services first and then the reasons, which may be long. It returns "" for an empty list.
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

// String describes the drill's result in one human-readable line.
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
	Step   string `json:"step,omitempty" text:"message"`
	Done   int64  `json:"done,omitempty"` // bytes downloaded so far, in a step that downloads data
	Total  int64  `json:"total,omitempty"`
	Result *Drill `json:"result,omitempty"`
	Error  *Error `json:"error,omitempty"`
}

// AcceptedShrink is the answer to POST /v1/drills/accept.
type AcceptedShrink struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Shrink  string `json:"shrink"`           // describes the accepted decrease in data; empty if there was none
	Exempt  string `json:"exempt,omitempty"` // comma-separated tables that may shrink
}

// Drill runs a restore drill and streams its steps. Once started, the drill continues even if the client disconnects.
func (c *Client) Drill(ctx context.Context, req DrillRequest) iter.Seq2[DrillEvent, error] {
	return stream(ctx, c, http.MethodPost, "/v1/drills", req, func(ev DrillEvent) bool { return ev.Result != nil }, nil)
}

// AcceptShrink accepts that a service has less data than before: later restore drills compare with the sizes from the last drill.
func (c *Client) AcceptShrink(ctx context.Context, req DrillRequest) (AcceptedShrink, error) {
	return call[AcceptedShrink](ctx, c, stateTimeout, http.MethodPost, "/v1/drills/accept", req)
}
