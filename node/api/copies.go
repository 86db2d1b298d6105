package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// CopyKind is the form in which a copy has its data.
type CopyKind string

// Kinds of copy.
const (
	CopyLive     CopyKind = "live"
	CopyReplica  CopyKind = "replica"
	CopyOld      CopyKind = "old" // left behind by a move or a take-over
	CopySnapshot CopyKind = "snapshot"
	CopyBackup   CopyKind = "backup"
)

// DataCopy is one place that has a service's data of one time.
type DataCopy struct {
	System    string   `json:"system"`
	Service   string   `json:"service"`
	Container string   `json:"container"`
	Kind      CopyKind `json:"kind"`
	Node      string   `json:"node,omitempty"` // name
	Remote    string   `json:"remote,omitempty"`
	// Generation is the number of a snapshot, also in a backup.
	Generation uint64 `json:"generation,omitempty"`
	Stray      bool   `json:"stray,omitempty"`
	// Current says that it has every acknowledged write. Otherwise At is the time of its data, if that is known.
	Current bool      `json:"current"`
	At      time.Time `json:"at,omitzero"`
	InReach bool      `json:"in_reach"`
	// Only says that no other node or remote within reach is known to have its data.
	Only bool `json:"only"`
}

// SalvageRequest is the body of POST /v1/snapshots/salvage. With neither Paths nor Dismiss it changes nothing.
type SalvageRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	// Generation is the snapshot to look at; 0: the old copy of the last take-over.
	Generation uint64 `json:"generation,omitempty"`
	// Paths are the files and directories to bring back; "." is all. No file is overwritten.
	Paths []string `json:"paths,omitempty"`
	// Dismiss ends the service's problems writes_lost; with Generation, only that snapshot's. No data go by it.
	Dismiss bool `json:"dismiss,omitempty"`
}

// Salvage is what take-overs have left of a service's writes.
type Salvage struct {
	Losses     []string `json:"losses"`     // for people
	Generation uint64   `json:"generation"` // 0: no old copy is saved
	// Whole says that single files cannot be brought back: the data are a database's or a repository's, or are not deployed.
	Whole bool           `json:"whole,omitempty"`
	Files []SalvagedFile `json:"files"`
	More  bool           `json:"more,omitempty"` // Files is cut short
}

// SalvagedFile is a file that the snapshot has anew or changed.
type SalvagedFile struct {
	Path     string        `json:"path"`
	Size     int64         `json:"size"` // bytes
	Status   SalvageStatus `json:"status"`
	Modified time.Time     `json:"modified"`
}

// SalvageStatus says how a file of a snapshot stands to the service's present data.
type SalvageStatus string

// Values of SalvageStatus.
const (
	SalvageMissing SalvageStatus = "missing" // it can be brought back
	SalvageFetched SalvageStatus = "fetched" // by this request
	SalvagePresent SalvageStatus = "present" // the service has it, by its size and time
	SalvageTaken   SalvageStatus = "taken"   // the service has another file of that name
	SalvageJournal SalvageStatus = "journal" // it would damage the database beside it
)

// StartEmptyRequest is the body of POST /v1/restore/empty.
type StartEmptyRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	DryRun  bool   `json:"dry_run,omitempty"`
}

// Copies lists the copies of a system's data, or of one service's.
func (c *Client) Copies(ctx context.Context, system, service string) ([]DataCopy, error) {
	path := "/v1/copies?" + url.Values{"system": {system}, "service": {service}, "consistent": {"1"}}.Encode()
	return call[[]DataCopy](ctx, c, queryTimeout, http.MethodGet, path, nil)
}

// Salvage lists or brings back what only an old copy has.
func (c *Client) Salvage(ctx context.Context, req SalvageRequest) (Salvage, error) {
	return call[Salvage](ctx, c, stateTimeout, http.MethodPost, "/v1/snapshots/salvage", req)
}

// StartEmpty lets a service whose data are lost begin anew.
func (c *Client) StartEmpty(ctx context.Context, req StartEmptyRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, stateTimeout, http.MethodPost, "/v1/restore/empty", req)
}
