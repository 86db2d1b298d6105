package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// CopyKind is the form in which a copy of a service's data is stored, such as a replica or a snapshot.
type CopyKind string

// Values of CopyKind.
const (
	CopyLive     CopyKind = "live"
	CopyReplica  CopyKind = "replica"
	CopyOld      CopyKind = "old" // files left on the old node after a move or a failover
	CopySnapshot CopyKind = "snapshot"
	CopyBackup   CopyKind = "backup"
)

// DataCopy describes one copy of a service's data: where it is stored, in which form, and how old it is.
type DataCopy struct {
	System    string   `json:"system"`
	Service   string   `json:"service"`
	Label     string   `json:"label,omitempty" text:"label"` // as in Instance
	Container string   `json:"container"`
	Kind      CopyKind `json:"kind"`
	Node      string   `json:"node,omitempty"` // node name
	Remote    string   `json:"remote,omitempty"`
	// Generation is the snapshot's number, if the copy is a snapshot or part of a backup.
	Generation uint64 `json:"generation,omitempty"`
	Stray      bool   `json:"stray,omitempty"`
	// Current is set if the copy has every acknowledged write. Otherwise At is the time of its data, if that is known.
	Current bool      `json:"current"`
	At      time.Time `json:"at,omitzero"`
	InReach bool      `json:"in_reach"`
	// Only is set if no other reachable node or backup remote is known to have the same data.
	Only bool `json:"only"`
}

// SalvageRequest is the body of POST /v1/snapshots/salvage, which recovers files lost in a failover. Without Paths or Dismiss, it only lists them.
type SalvageRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	// Generation is the number of the snapshot to examine. 0 selects the old data saved after the last failover.
	Generation uint64 `json:"generation,omitempty"`
	// Paths lists the files and directories to recover; "." means all. Existing files are never overwritten.
	Paths []string `json:"paths,omitempty"`
	// Dismiss clears the service's writes_lost problems, or with Generation only that snapshot's. It deletes no data.
	Dismiss bool `json:"dismiss,omitempty"`
}

// Salvage describes the writes that a service lost in failovers, and which files can be recovered from its old data.
type Salvage struct {
	Losses     []string `json:"losses"`     // human-readable descriptions
	Generation uint64   `json:"generation"` // number of the snapshot with the old data; 0 if none is saved
	// Whole is set if single files cannot be recovered, because the data belongs to a database, a repository or an undeployed service.
	Whole bool           `json:"whole,omitempty"`
	Files []SalvagedFile `json:"files"`
	More  bool           `json:"more,omitempty"` // the list of files is truncated
}

// SalvagedFile is a file that was created or changed in the saved old data.
type SalvagedFile struct {
	Path     string        `json:"path"`
	Size     int64         `json:"size"` // bytes
	Status   SalvageStatus `json:"status"`
	Modified time.Time     `json:"modified"`
}

// SalvageStatus says how a file in a snapshot compares with the service's current data.
type SalvageStatus string

// Values of SalvageStatus.
const (
	SalvageMissing SalvageStatus = "missing" // the service lacks the file, and it can be recovered
	SalvageFetched SalvageStatus = "fetched" // this request has recovered the file
	SalvagePresent SalvageStatus = "present" // the service already has the file, judging by size and modification time
	SalvageTaken   SalvageStatus = "taken"   // the service has a different file with the same name
	SalvageJournal SalvageStatus = "journal" // a database journal, which would damage the database next to it if recovered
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

// Salvage lists or recovers the files that exist only in a service's old data from before a failover.
func (c *Client) Salvage(ctx context.Context, req SalvageRequest) (Salvage, error) {
	return call[Salvage](ctx, c, stateTimeout, http.MethodPost, "/v1/snapshots/salvage", req)
}

// StartEmpty lets a service whose data is lost start again with no data.
func (c *Client) StartEmpty(ctx context.Context, req StartEmptyRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, stateTimeout, http.MethodPost, "/v1/restore/empty", req)
}
