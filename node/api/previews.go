package api

import (
	"context"
	"iter"
	"net/http"
	"time"
)

// Preview describes a system that is a copy of another system, or that expires.
type Preview struct {
	CopyOf  string    `json:"copy_of,omitempty"`
	Expires time.Time `json:"expires,omitzero"` // then the system is removed with all its data
}

// CopySource is the system of which a project is a copy, with what its deployed files allow the copy.
type CopySource struct {
	System string   `json:"system"`
	Hosts  []string `json:"hosts,omitempty"`
	// Domain replaces the domains of the copy's host names.
	Domain string `json:"domain,omitempty"`
	// Generate names the variables that get random values.
	Generate []string `json:"generate,omitempty"`
	// Anonymised says that the source's deployment has an anonymiser.
	Anonymised bool `json:"anonymised,omitempty"`
	// MayRead says that the caller may read the source's data and secrets.
	MayRead bool `json:"may_read,omitempty"`
}

// DeployAnonymiserHint says how a source gets an anonymiser.
func DeployAnonymiserHint(source string) string {
	return "First deploy " + source + " with x-isonomia: {anonymise: COMMAND} on a service that runs there. A service of a profile that is not enabled does not count."
}

// CopyVolume is a volume of a copy, or a service with anonymous volumes.
type CopyVolume struct {
	Service  string `json:"service"`             // its name in the model
	HostPath string `json:"host_path,omitempty"` // the source's host path whose place it takes
}

// CopyPlanRequest is the body of POST /v1/previews/plan.
type CopyPlanRequest struct {
	System  string       `json:"system"`
	CopyOf  string       `json:"copy_of"`
	Volumes []CopyVolume `json:"volumes"`
}

// CopyPlan says what those of a copy's volumes get that have no data yet. It omits the volumes that the source lacks, except for host paths.
type CopyPlan struct {
	Anonymised bool           `json:"anonymised"`
	Volumes    []CopiedVolume `json:"volumes"`
}

// CopiedVolume is one volume of a CopyPlan.
type CopiedVolume struct {
	CopyVolume
	// Method is "files", "anonymised files", "SQLite databases", "files of the new database", "dump", "files with own logins" or "empty".
	Method     string `json:"method"`
	Why        string `json:"why,omitempty"` // what it does not get, or gets that may surprise, and how to change that
	IsDatabase bool   `json:"is_database,omitempty"`
}

// IsFilled reports whether the volume gets data.
func (v CopiedVolume) IsFilled() bool { return v.Method != "empty" }

// FillRequest is the body of POST /v1/previews. It has the request that will deploy the copy, with the values of all its secrets and without imports.
type FillRequest struct {
	DeployRequest
	Volumes []CopyVolume `json:"volumes"`
}

// FillEvent is one line of the answer to POST /v1/previews. The last one has Imports or Error.
type FillEvent struct {
	Step string `json:"step,omitempty" text:"message"`
	// Imports has the ids of the snapshots for PlanRequest.Imports.
	Imports map[string]string `json:"imports,omitempty"`
	Error   *Error            `json:"error,omitempty"`
}

// PlanCopy returns what a copy of a system would get of its data.
func (c *Client) PlanCopy(ctx context.Context, req CopyPlanRequest) (CopyPlan, error) {
	return call[CopyPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/previews/plan", req)
}

// FillCopy makes the snapshots with which the volumes of a copy begin.
func (c *Client) FillCopy(ctx context.Context, req FillRequest) iter.Seq2[FillEvent, error] {
	return stream(ctx, c, http.MethodPost, "/v1/previews", req, func(ev FillEvent) bool { return ev.Imports != nil }, nil)
}
