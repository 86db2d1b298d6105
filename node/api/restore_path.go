package api

import (
	"context"
	"net/http"
	"time"
)

// RestorePathRequest is the body of POST /v1/restore/path, which restores one file or directory into data that stays in use.
type RestorePathRequest struct {
	System  string `json:"system,omitempty"`
	Service string `json:"service"`
	// Path is relative to the top directory of the service's data. A directory gets the files that it lacks or that differ, and keeps all others.
	Path       string `json:"path"`
	Generation uint64 `json:"generation,omitempty"`  // the snapshot's number at the source; 0 selects the newest
	FromSystem string `json:"from_system,omitempty"` // as in CopySnapshotRequest
	FromBackup string `json:"from_backup,omitempty"` // likewise
	Remote     string `json:"remote,omitempty"`      // likewise
	// Replace allows replacing existing files. Without it, a request that would replace one is refused, and changes nothing.
	Replace bool `json:"replace,omitempty"`
	DryRun  bool `json:"dry_run,omitempty"`
}

// RestoredPath says what a restore of one path has changed, or in a dry run what it would change. Files that equal the snapshot's are not counted.
type RestoredPath struct {
	Service    string    `json:"service"`
	Node       string    `json:"node"`
	Path       string    `json:"path"`
	Generation uint64    `json:"generation"`       // the snapshot's number at the source
	At         time.Time `json:"at"`               // when the snapshot was taken
	Backup     string    `json:"backup,omitempty"` // the id of the backup that has the snapshot
	Added      uint64    `json:"added"`            // files, links and directories
	Replaced   uint64    `json:"replaced"`
	// FirstReplaced has the paths of up to ten replaced files.
	FirstReplaced []string `json:"first_replaced,omitempty"`
	Size          int64    `json:"size"` // bytes of the added and replaced files
}

// RestorePath restores one file or directory from a snapshot or a backup.
func (c *Client) RestorePath(ctx context.Context, req RestorePathRequest) (RestoredPath, error) {
	return call[RestoredPath](ctx, c, stateTimeout, http.MethodPost, "/v1/restore/path", req)
}
