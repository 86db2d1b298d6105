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
	Login         json.RawMessage `json:"login,omitempty"` // credentials, in the same format as for adding a remote
	RecoveryKey   string          `json:"recovery_key"`
	AllowUnsigned bool            `json:"allow_unsigned,omitempty"`
	// Backup selects a backup: an id or id prefix, LatestBackup, or an RFC 3339 time, which selects the newest backup up to that time.
	Backup string `json:"backup,omitempty"`
	// AsOf ignores everything that was written to the remote after this time, by the remote's own clock.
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
	Verdict    string    `json:"verdict"`             // verified, bad or untried
	HostPath   string    `json:"host_path,omitempty"` // in BackupContents, the path that the service stands for
	Name       string    `json:"name,omitempty"`      // in BackupContents, what a user types for the service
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
	Systems []string          `json:"systems,omitempty"` // the systems to recover; empty means all
	Nodes   map[string]string `json:"nodes,omitempty"`   // maps old node names to new ones; unlisted nodes are assigned automatically
	// AllowEmpty starts services with no data if their data is missing from the backup, or is damaged.
	AllowEmpty bool `json:"allow_empty,omitempty"`
	DryRun     bool `json:"dry_run,omitempty"`
	// A host path that already has files stops its system's recovery, unless one of these lists has the path.
	KeepFiles    []string `json:"keep_files,omitempty"`
	ReplaceFiles []string `json:"replace_files,omitempty"`
}

// SiteRecovery is the plan or the result of recovering a cluster's systems from a backup remote.
type SiteRecovery struct {
	Backup    BackupName        `json:"backup"`
	Cluster   string            `json:"cluster"` // id of the cluster that wrote the backup
	Nodes     map[string]string `json:"nodes"`
	Systems   []RecoveredSystem `json:"systems"`
	Remotes   []string          `json:"remotes"`   // backup remotes that are added, as read-only
	Receivers []string          `json:"receivers"` // alert receivers that are added, muted
	AdoptsKey bool              `json:"adopts_key"`
	Warnings  []string          `json:"warnings,omitempty"`
}

// RecoveryAction is what a recovery does with a system.
type RecoveryAction string

// Values of RecoveryAction.
const (
	RecoveryCreate RecoveryAction = "create"
	RecoveryResume RecoveryAction = "resume" // an earlier recovery created the system; only missing data is fetched
	RecoveryRefuse RecoveryAction = "refuse"
)

// RecoveredSystem is a system of a SiteRecovery.
type RecoveredSystem struct {
	Name     string             `json:"name"`
	Action   RecoveryAction     `json:"action"`
	Reason   string             `json:"reason,omitempty"` // why the system's recovery is refused
	Intent   uint64             `json:"intent,omitempty"` // number of the deployment, for watching its progress
	Secrets  int                `json:"secrets"`
	Services []RecoveredService `json:"services"`
	Warnings []string           `json:"warnings,omitempty"`
}

// RecoveredService is a service of a RecoveredSystem.
type RecoveredService struct {
	Label    string            `json:"label,omitempty"` // as in Instance
	Name     string            `json:"name"`
	Type     string            `json:"type"`
	Nodes    []string          `json:"nodes"`
	Snapshot *BackedUpSnapshot `json:"snapshot,omitempty"`
	NoData   bool              `json:"no_data,omitempty"` // the service had managed data, but the backup does not contain it
	Stopped  bool              `json:"stopped,omitempty"`
	Unplaced bool              `json:"unplaced,omitempty"`
	Notes    []string          `json:"notes,omitempty"`
	// CannotCommit is set for a strict database server, which commits only with a replica, if no node can host a replica.
	CannotCommit bool `json:"cannot_commit,omitempty"`
	// Obstacle says what the nodes lack, if the service is Unplaced or CannotCommit. It is absent if the service only waits for another service.
	Obstacle string `json:"obstacle,omitempty"`
}

// RecoveryEvent is a line of the answer to POST /v1/recover/site. The last one has Result or Error.
type RecoveryEvent struct {
	Fetching string        `json:"fetching,omitempty"` // human-readable description of the current download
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
	FromBackup string `json:"from_backup,omitempty"` // same format as BackupSource.Backup
	Remote     string `json:"remote,omitempty"`      // required if the cluster has several backup remotes
	Generation uint64 `json:"generation,omitempty"`  // snapshot number at the source; 0 selects the newest that has not failed verification
	// At is a point in time to recover to, as in RestoreRequest. The copy of a server is then a stray snapshot (never restored automatically).
	At time.Time `json:"at,omitzero"`
	// FromCarrier excludes all other sources. For a database, it is the number of its server's snapshot, from which the database is dumped. For a
	// volume, it is the volume's copy of a server's snapshot, which is recovered.
	FromCarrier uint64 `json:"from_carrier,omitempty"`
	// FromComponent is a former name of the service's data, as SYSTEM/SERVICE/TYPE. The copy is a stray snapshot (never restored automatically).
	FromComponent string `json:"from_component,omitempty"`
	// WholeSystem refuses the copy unless the source has a snapshot of every volume and database that the system had there.
	WholeSystem bool `json:"whole_system,omitempty"`
	// Verbatim leaves the source's logins in the copy of a database. The copy is a stray snapshot (never restored automatically).
	Verbatim bool `json:"verbatim,omitempty"`
}

// WholeCopyRequest is the body of POST /v1/restore/whole/copy. Without a Service, it selects every volume and database of the system.
type WholeCopyRequest struct {
	CopySnapshotRequest
	DryRun   bool     `json:"dry_run,omitempty"`  // select the services and the backup, but copy nothing
	Services []string `json:"services,omitempty"` // from a dry run; if it is set, a request that selects other services is refused
}

// WholeCopy is the answer of POST /v1/restore/whole/copy.
type WholeCopy struct {
	Services []string         `json:"services"`                          // the selected volumes and databases
	Backup   string           `json:"backup,omitempty"`                  // in a dry run: the id of the selected backup, to send as FromBackup
	BackupAt time.Time        `json:"backup_at,omitzero"`                // when that backup was made
	Warnings []string         `json:"warnings,omitempty" text:"message"` // in a dry run: what else is copied along with another system's data
	Notes    []string         `json:"notes,omitempty" text:"message"`    // for each service, a sentence that says what was copied, or why nothing was
	Restores []RestoreRequest `json:"restores,omitempty"`                // the requests that restore the copies, in their order
	// HasHostPaths says that a restore would replace a host path. Its plan, which counts the deleted files, can be made only now.
	HasHostPaths bool `json:"has_host_paths,omitempty"`
}

// CopyForRestore copies the snapshots for a restore from another system, a backup or a WAL archive. It replaces no data.
func (c *Client) CopyForRestore(ctx context.Context, req WholeCopyRequest) (WholeCopy, error) {
	return call[WholeCopy](ctx, c, stateTimeout, http.MethodPost, "/v1/restore/whole/copy", req)
}
