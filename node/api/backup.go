package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// Kinds of event about backup remotes.
const (
	EventBackup       = "backup"        // a backup remote has changed, or works again
	EventBackupFailed = "backup-failed" // a backup, prune or check has failed, or has found damage
)

// Remote is a backup destination, such as an S3 bucket, as listed by GET /v1/backup/remotes.
type Remote struct {
	Name       string        `json:"name"`
	URL        string        `json:"url"`
	Keep       time.Duration `json:"keep"`       // how long backups are kept, in nanoseconds
	Lock       time.Duration `json:"lock"`       // how long objects are protected from deletion, in nanoseconds; 0 means no lock
	LimitRate  int64         `json:"limit_rate"` // upload limit in bytes per second; 0 means no limit
	ReadOnly   bool          `json:"read_only"`
	LastBackup *time.Time    `json:"last_backup"` // time of this cluster's last backup; null if there is none
	Failure    string        `json:"failure,omitempty" text:"message"`
	Damage     string        `json:"damage,omitempty"`
	// Problem is Failure or Damage, or else says that restore drills from the remote have failed. It is absent if nothing is known to be wrong.
	Problem string `json:"problem,omitempty"`
	// Traffic is the traffic of the current month, and TrafficBefore is the traffic of the previous month.
	Traffic       RemoteTraffic `json:"traffic,omitzero"`
	TrafficBefore RemoteTraffic `json:"traffic_before,omitzero"`
}

// RemoteTraffic counts one month's requests and bytes on a backup remote, for backups, prunes, checks and evicted snapshots.
type RemoteTraffic struct {
	Month    string `json:"month"` // such as 2027-01, in UTC
	Requests int64  `json:"requests"`
	Sent     int64  `json:"sent"`     // bytes
	Received int64  `json:"received"` // bytes
}

// RemoteRequest is the body of POST /v1/backup/remotes, which adds a remote, and of POST /v1/backup/remotes/set, which changes the given fields.
type RemoteRequest struct {
	Name      string          `json:"name"`
	URL       string          `json:"url,omitempty"`
	Login     json.RawMessage `json:"login,omitempty"` // openapi.json describes its fields
	Keep      *time.Duration  `json:"keep,omitempty"`
	Lock      *time.Duration  `json:"lock,omitempty"`
	LimitRate *int64          `json:"limit_rate,omitempty"`
	ReadOnly  *bool           `json:"read_only,omitempty"` // setting it to false makes this cluster the remote's writer
	// RecoveryKey decrypts the keys of a remote that already has backups. It is not stored.
	RecoveryKey   string `json:"recovery_key,omitempty"`
	AllowUnsigned bool   `json:"allow_unsigned,omitempty"`
	// DropSnapshots discards the snapshots that exist only on the remote, if they are missing at its location.
	DropSnapshots bool `json:"drop_snapshots,omitempty"`
	// DisplaceWriter makes this cluster the writer, even if another cluster has written to the remote since this cluster was recovered.
	DisplaceWriter bool `json:"displace_writer,omitempty"`
	// ForgetSystems names systems that this cluster has not recovered, and whose last backups may expire from now on.
	ForgetSystems []string `json:"forget_systems,omitempty"`
	// Plan confirms the effects that it lists, instead of DropSnapshots and DisplaceWriter. A change that would do more is refused as stale.
	Plan *RemotePlan `json:"plan,omitempty"`
}

// RemoteChanged is the answer to a RemoteRequest.
type RemoteChanged struct {
	Remote
	Warnings []string `json:"warnings" text:"message"`
	Index    uint64   `json:"index"`
}

// BackupTask is a task on backup remotes, and the last path element of POST /v1/backup/TASK.
type BackupTask string

// Values of BackupTask.
const (
	BackupRun   BackupTask = "run"
	BackupPrune BackupTask = "prune"
	BackupCheck BackupTask = "check"
)

// BackupRequest is the body of POST /v1/backup/run, /prune and /check.
type BackupRequest struct {
	Name     string `json:"name,omitempty"`      // name of a backup remote; empty means all
	System   string `json:"system,omitempty"`    // for run: take new snapshots of this system only
	ReadData bool   `json:"read_data,omitempty"` // for check: read every byte
	Damaged  bool   `json:"damaged,omitempty"`   // for prune: also delete incomplete or damaged backups
}

// BackupReport is the answer to a BackupRequest.
type BackupReport struct {
	OK        bool            `json:"ok"`
	Snapshots []BackupOutcome `json:"snapshots"`
	Remotes   []BackupOutcome `json:"remotes"`
}

// BackupOutcome is the result of a backup task for one service's data (SYSTEM/SERVICE) or one remote.
type BackupOutcome struct {
	Name    string `json:"name"`
	Label   string `json:"label,omitempty"` // Name in the words of a Compose file, if they differ
	Summary string `json:"summary,omitempty" text:"message"`
	Failure string `json:"failure,omitempty" text:"message"`
	Hint    string `json:"hint,omitempty" text:"message"`
}

// BackupProgress is a row of GET /v1/backup/progress: an upload that is under way.
type BackupProgress struct {
	Remote   string `json:"remote"`
	Done     int64  `json:"done"` // bytes of files processed so far
	Total    int64  `json:"total"`
	Uploaded int64  `json:"uploaded"` // bytes sent
}

// Backup is a row of GET /v1/backups?remote=NAME.
type Backup struct {
	Remote    string           `json:"remote"`
	ID        string           `json:"id"`
	At        time.Time        `json:"at"`
	Cluster   string           `json:"cluster"`
	Snapshots []BackupSnapshot `json:"snapshots"`
	Kept      string           `json:"kept,omitempty"` // why retention keeps the backup
	Expired   bool             `json:"expired"`        // the next prune deletes the backup
	Damage    string           `json:"damage,omitempty"`
	// Unrecovered lists the systems of a former cluster for which the backup is kept, whatever its age.
	Unrecovered []string `json:"unrecovered,omitempty"`
}

// BackupSnapshot is a snapshot in a Backup.
type BackupSnapshot struct {
	System     string    `json:"system"`
	Service    string    `json:"service"`
	Generation uint64    `json:"generation"`
	At         time.Time `json:"at"`
	Size       int64     `json:"size"`
	Verified   bool      `json:"verified"`
}

// BackupStatus is a row of GET /v1/backup/status, for one volume or database. A time is null if the event has never happened. The times ignore
// snapshots that failed verification, copies that are in doubt, and remotes that were removed.
type BackupStatus struct {
	System         string        `json:"system"`
	Service        string        `json:"service"`
	LastSnapshot   *time.Time    `json:"last_snapshot"`
	LastOffsite    *time.Time    `json:"last_offsite"`  // when the newest snapshot on any remote was taken
	LastVerified   *time.Time    `json:"last_verified"` // when a verification or a restore drill last passed
	LastProven     *time.Time    `json:"last_proven"`   // when a restore drill last restored the data from a remote
	RestoreSeconds *float64      `json:"restore_seconds"`
	Remotes        []OffsiteCopy `json:"remotes"` // empty if the model sets offsite = false
	// Label is the service's display name, as in Instance.
	Label string `json:"label,omitempty"`
	// LeftOut is set in the row of a writable host path that gets no snapshots. The row has no times.
	LeftOut *UnsavedData `json:"left_out,omitempty"`
	// BadSnapshot is the number of the newest snapshot, if it failed its verification.
	BadSnapshot uint64 `json:"bad_snapshot,omitempty"`
	// FailedDrill is the newest restore drill that did not pass, until a later one passes on the same remote.
	FailedDrill *FailedDrill `json:"failed_drill,omitempty"`
	// Survival is absent only from the answer of an earlier release.
	Survival *Survival `json:"survival,omitempty"`
}

// FailedDrill is a restore drill that failed, or found that the data has shrunk. The problem drill_failed or data_shrunk has the details.
type FailedDrill struct {
	Verdict DrillVerdict `json:"verdict"`
	Remote  string       `json:"remote"`
	At      time.Time    `json:"at"`
	Message string       `json:"message"` // the verdict in a few words
}

// Survival says what would be left of a service's data if its node were lost now, with its disk.
type Survival struct {
	Survives bool   `json:"survives"`
	Copy     string `json:"copy,omitempty"` // the best copy that would be left, as in "snapshot on n2"
	// AsOf is the time of that copy's data. Later writes would be lost. It is absent for a replica, which has all writes.
	AsOf time.Time `json:"as_of,omitzero"`
}

// OffsiteCopy is the newest snapshot of a service's data on one backup remote.
type OffsiteCopy struct {
	Remote     string   `json:"remote"`
	Generation uint64   `json:"generation"`
	AgeSeconds *float64 `json:"age_seconds"` // age of the data in the snapshot
	// Bad is the number of a newer snapshot on the remote that failed its verification.
	Bad uint64 `json:"bad,omitempty"`
	// Doubt says why the copy may be impossible to restore, such as a failed restore drill.
	Doubt string `json:"doubt,omitempty"`
}

// Remotes lists the cluster's backup remotes.
func (c *Client) Remotes(ctx context.Context) ([]Remote, error) {
	return call[[]Remote](ctx, c, queryTimeout, http.MethodGet, "/v1/backup/remotes", nil)
}

// AddRemote checks that a backup remote is usable, and adds it.
func (c *Client) AddRemote(ctx context.Context, req RemoteRequest) (RemoteChanged, error) {
	return call[RemoteChanged](ctx, c, noTimeout, http.MethodPost, "/v1/backup/remotes", req)
}

// SetRemote changes the settings of a backup remote.
func (c *Client) SetRemote(ctx context.Context, req RemoteRequest) (RemoteChanged, error) {
	return call[RemoteChanged](ctx, c, noTimeout, http.MethodPost, "/v1/backup/remotes/set", req)
}

// RemoveRemote removes a backup remote from the cluster, without deleting the backups on it.
func (c *Client) RemoveRemote(ctx context.Context, name string) (Remote, error) {
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, "/v1/backup/remotes/"+url.PathEscape(name), nil)
}

// RemoveRemoteWithSnapshots is like RemoveRemote, but also discards the snapshots that exist only on the remote.
func (c *Client) RemoveRemoteWithSnapshots(ctx context.Context, name string) (Remote, error) {
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, "/v1/backup/remotes/"+url.PathEscape(name)+"?drop_snapshots=1", nil)
}

// RunBackupTask runs a backup, prune or check, and waits for its result. The task continues if ctx is cancelled.
func (c *Client) RunBackupTask(ctx context.Context, task BackupTask, req BackupRequest) (BackupReport, error) {
	return call[BackupReport](ctx, c, noTimeout, http.MethodPost, "/v1/backup/"+string(task), req)
}

// BackupProgress lists the uploads that are under way.
func (c *Client) BackupProgress(ctx context.Context) ([]BackupProgress, error) {
	return call[[]BackupProgress](ctx, c, queryTimeout, http.MethodGet, "/v1/backup/progress", nil)
}

// Backups lists the backups on a remote, the newest first.
func (c *Client) Backups(ctx context.Context, remote string) ([]Backup, error) {
	return call[[]Backup](ctx, c, noTimeout, http.MethodGet, "/v1/backups?remote="+url.QueryEscape(remote), nil)
}

// BackupStatus returns the backup status of each volume and database of a system, or of all systems if system is "".
func (c *Client) BackupStatus(ctx context.Context, system string) ([]BackupStatus, error) {
	return call[[]BackupStatus](ctx, c, queryTimeout, http.MethodGet, "/v1/backup/status?system="+url.QueryEscape(system), nil)
}
