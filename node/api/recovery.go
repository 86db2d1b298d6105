package api

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"time"
)

// LatestBackup names the newest backup that can be read.
const LatestBackup = "latest"

// BackupSource is all that is needed to read a backup without the cluster that wrote it.
type BackupSource struct {
	URL           string          `json:"url"`
	Login         json.RawMessage `json:"login,omitempty"` // as for adding a remote
	RecoveryKey   string          `json:"recovery_key"`
	AllowUnsigned bool            `json:"allow_unsigned,omitempty"`
	// Backup is an id or its beginning, LatestBackup, or a time in RFC 3339: the newest backup until then.
	Backup string `json:"backup,omitempty"`
	// AsOf hides all that was written to the remote later, by the remote's own clock.
	AsOf time.Time `json:"as_of,omitzero"`
}

// BackupName identifies a backup.
type BackupName struct {
	ID string    `json:"id"`
	At time.Time `json:"at"`
}

// BackedUpSnapshot is a snapshot in a backup.
type BackedUpSnapshot struct {
	System     string    `json:"system"`
	Service    string    `json:"service"`
	Type       string    `json:"type"`
	Generation uint64    `json:"generation"`
	At         time.Time `json:"at"`
	Size       int64     `json:"size"`
	Verdict    string    `json:"verdict"` // verified, bad or untried
}

// BackupContents lists the backups on a remote, the newest first, and the snapshots in one of them.
type BackupContents struct {
	Backups   []BackupName       `json:"backups"`
	Backup    BackupName         `json:"backup"`
	Snapshots []BackedUpSnapshot `json:"snapshots"`
	Warnings  []string           `json:"warnings,omitempty"`
}

// SiteRecoveryRequest is the body of POST /v1/recover/site.
type SiteRecoveryRequest struct {
	BackupSource
	Systems []string          `json:"systems,omitempty"` // none: all
	Nodes   map[string]string `json:"nodes,omitempty"`   // new names by old ones; the others are chosen
	// AllowEmpty starts services whose data are not in the backup, or are damaged there.
	AllowEmpty bool `json:"allow_empty,omitempty"`
	DryRun     bool `json:"dry_run,omitempty"`
}

// SiteRecovery is what a recovery from a remote would do, or has done.
type SiteRecovery struct {
	Backup    BackupName        `json:"backup"`
	Cluster   string            `json:"cluster"` // id of the one that wrote it
	Nodes     map[string]string `json:"nodes"`
	Systems   []RecoveredSystem `json:"systems"`
	Remotes   []string          `json:"remotes"`   // that are added, read-only
	Receivers []string          `json:"receivers"` // that are added, muted
	AdoptsKey bool              `json:"adopts_key"`
	Warnings  []string          `json:"warnings,omitempty"`
}

// RecoveryAction is what a recovery does with a system.
type RecoveryAction string

// Values of RecoveryAction.
const (
	RecoveryCreate RecoveryAction = "create"
	RecoveryResume RecoveryAction = "resume" // an earlier recovery has created it; what it still needs is fetched
	RecoveryRefuse RecoveryAction = "refuse"
)

// RecoveredSystem is a system of a SiteRecovery.
type RecoveredSystem struct {
	Name     string             `json:"name"`
	Action   RecoveryAction     `json:"action"`
	Reason   string             `json:"reason,omitempty"` // of a refusal
	Intent   uint64             `json:"intent,omitempty"` // to watch
	Secrets  int                `json:"secrets"`
	Services []RecoveredService `json:"services"`
	Warnings []string           `json:"warnings,omitempty"`
}

// RecoveredService is a service of a RecoveredSystem.
type RecoveredService struct {
	Name     string            `json:"name"`
	Type     string            `json:"type"`
	Nodes    []string          `json:"nodes"`
	Snapshot *BackedUpSnapshot `json:"snapshot,omitempty"`
	NoData   bool              `json:"no_data,omitempty"` // it had managed state, which the backup lacks
	Stopped  bool              `json:"stopped,omitempty"`
	Unplaced bool              `json:"unplaced,omitempty"`
	Notes    []string          `json:"notes,omitempty"`
	// CannotCommit says that it is a strict server, and no node can have a replica.
	CannotCommit bool `json:"cannot_commit,omitempty"`
	// Obstacle says what the nodes lack, if it is Unplaced or CannotCommit. It is absent if it only waits for another service.
	Obstacle string `json:"obstacle,omitempty"`
}

// RecoveryEvent is a line of the answer to POST /v1/recover/site. The last one has Result or Error.
type RecoveryEvent struct {
	Fetching string        `json:"fetching,omitempty"` // for people
	Done     int64         `json:"done,omitempty"`     // bytes
	Total    int64         `json:"total,omitempty"`
	Result   *SiteRecovery `json:"result,omitempty"`
	Error    *Error        `json:"error,omitempty"`
}

// RecoverSite brings the systems of another cluster's backup into this one. It does not wait for their services to start.
func (c *Client) RecoverSite(ctx context.Context, req SiteRecoveryRequest) iter.Seq2[RecoveryEvent, error] {
	return stream(ctx, c.patient(), http.MethodPost, "/v1/recover/site", req, func(ev RecoveryEvent) bool { return ev.Result != nil }, nil)
}

// CopySnapshotRequest is the body of POST /v1/snapshots/copy. It needs FromSystem, FromBackup, At, FromCarrier or FromComponent.
type CopySnapshotRequest struct {
	System     string `json:"system"`
	Service    string `json:"service"`
	FromSystem string `json:"from_system,omitempty"`
	FromBackup string `json:"from_backup,omitempty"` // as BackupSource.Backup
	Remote     string `json:"remote,omitempty"`      // needed if there are several
	Generation uint64 `json:"generation,omitempty"`  // at the source; 0: the newest that is not bad
	// At is as in RestoreRequest. The copy of a server is then a stray snapshot.
	At time.Time `json:"at,omitzero"`
	// FromCarrier, in place of all other sources, is a snapshot of the database's server, from which it is dumped. For a volume
	// it is the volume's copy of a server's snapshot, which is recovered.
	FromCarrier uint64 `json:"from_carrier,omitempty"`
	// FromComponent is a former name of the service's data, as SYSTEM/SERVICE/TYPE. The copy is a stray snapshot.
	FromComponent string `json:"from_component,omitempty"`
	// WholeSystem refuses the copy if the source lacks a snapshot of any data of the system that existed there.
	WholeSystem bool `json:"whole_system,omitempty"`
}

// CopySnapshot makes a snapshot from another system or from a backup the newest one of a service. Nothing is restored.
func (c *Client) CopySnapshot(ctx context.Context, req CopySnapshotRequest) (Snapshot, error) {
	return call[Snapshot](ctx, c, stateTimeout, http.MethodPost, "/v1/snapshots/copy", req)
}
