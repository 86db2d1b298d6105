package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// Kinds of events about remotes.
const (
	EventBackup       = "backup"        // a remote has changed, or works again
	EventBackupFailed = "backup-failed" // a task has failed, or has found damage
)

// Remote is a row of GET /v1/backup/remotes.
type Remote struct {
	Name       string        `json:"name"`
	URL        string        `json:"url"`
	Keep       time.Duration `json:"keep"`       // nanoseconds
	Lock       time.Duration `json:"lock"`       // nanoseconds; 0: none
	LimitRate  int64         `json:"limit_rate"` // bytes a second; 0: none
	ReadOnly   bool          `json:"read_only"`
	LastBackup *time.Time    `json:"last_backup"` // by this cluster; null: none
	Failure    string        `json:"failure,omitempty"`
	Damage     string        `json:"damage,omitempty"`
	// Traffic is that of the present month, and TrafficBefore that of the one before.
	Traffic       RemoteTraffic `json:"traffic,omitzero"`
	TrafficBefore RemoteTraffic `json:"traffic_before,omitzero"`
}

// RemoteTraffic is what backups, prunes, checks and the snapshots that a remote holds have cost there in a month.
type RemoteTraffic struct {
	Month    string `json:"month"` // such as 2027-01, in UTC
	Requests int64  `json:"requests"`
	Sent     int64  `json:"sent"`     // bytes
	Received int64  `json:"received"` // bytes
}

// RemoteRequest is the body of POST /v1/backup/remotes, which adds a remote, and of POST /v1/backup/remotes/set, which
// changes what is given.
type RemoteRequest struct {
	Name      string          `json:"name"`
	URL       string          `json:"url,omitempty"`
	Login     json.RawMessage `json:"login,omitempty"` // openapi.json describes its fields
	Keep      *time.Duration  `json:"keep,omitempty"`
	Lock      *time.Duration  `json:"lock,omitempty"`
	LimitRate *int64          `json:"limit_rate,omitempty"`
	ReadOnly  *bool           `json:"read_only,omitempty"` // to set false takes the remote over
	// RecoveryKey opens the keys of a remote that has backups already. It is not stored.
	RecoveryKey   string `json:"recovery_key,omitempty"`
	AllowUnsigned bool   `json:"allow_unsigned,omitempty"`
	// DropSnapshots gives up the snapshots that only the remote has, if its place lacks them.
	DropSnapshots bool `json:"drop_snapshots,omitempty"`
	// DisplaceWriter takes the remote although another cluster has written there since this one was recovered.
	DisplaceWriter bool `json:"displace_writer,omitempty"`
	// Plan allows what it names, in place of those two. A change that would do more is refused as stale.
	Plan *RemotePlan `json:"plan,omitempty"`
}

// RemoteChanged is the answer to a RemoteRequest.
type RemoteChanged struct {
	Remote
	Warnings []string `json:"warnings"`
	Index    uint64   `json:"index"`
}

// BackupTask is the last element of the path of a request for work on remotes.
type BackupTask string

// Values of BackupTask.
const (
	BackupRun   BackupTask = "run"
	BackupPrune BackupTask = "prune"
	BackupCheck BackupTask = "check"
)

// BackupRequest is the body of POST /v1/backup/run, /prune and /check.
type BackupRequest struct {
	Name     string `json:"name,omitempty"`      // of a remote; "": all
	System   string `json:"system,omitempty"`    // run: take new snapshots of this system only
	ReadData bool   `json:"read_data,omitempty"` // check: read every byte
	Damaged  bool   `json:"damaged,omitempty"`   // prune: also drop backups that are not whole
}

// BackupReport is the answer to a BackupRequest.
type BackupReport struct {
	OK        bool            `json:"ok"`
	Snapshots []BackupOutcome `json:"snapshots"`
	Remotes   []BackupOutcome `json:"remotes"`
}

// BackupOutcome is the result for one state (SYSTEM/SERVICE) or one remote.
type BackupOutcome struct {
	Name    string `json:"name"`
	Summary string `json:"summary,omitempty"`
	Failure string `json:"failure,omitempty"`
	Hint    string `json:"hint,omitempty"`
}

// BackupProgress is a row of GET /v1/backup/progress: an upload that is under way.
type BackupProgress struct {
	Remote   string `json:"remote"`
	Done     int64  `json:"done"` // bytes of files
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
	Kept      string           `json:"kept,omitempty"` // why retention keeps it
	Expired   bool             `json:"expired"`        // the next prune drops it
	Damage    string           `json:"damage,omitempty"`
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

// BackupStatus is a row of GET /v1/backup/status: one managed state. What has never happened is null. A snapshot that
// has failed its verification does not count.
type BackupStatus struct {
	System         string        `json:"system"`
	Service        string        `json:"service"`
	LastSnapshot   *time.Time    `json:"last_snapshot"`
	LastOffsite    *time.Time    `json:"last_offsite"`  // when the newest snapshot on any remote was taken
	LastVerified   *time.Time    `json:"last_verified"` // when a verification or a drill last passed
	LastProven     *time.Time    `json:"last_proven"`   // when a drill last restored it from a remote
	RestoreSeconds *float64      `json:"restore_seconds"`
	Remotes        []OffsiteCopy `json:"remotes"` // empty with offsite = false
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
}

// OffsiteCopy is the newest copy of a state on a remote.
type OffsiteCopy struct {
	Remote     string   `json:"remote"`
	Generation uint64   `json:"generation"`
	AgeSeconds *float64 `json:"age_seconds"` // of its data
	// Bad is the generation of a newer copy there that has failed its verification.
	Bad uint64 `json:"bad,omitempty"`
}

// Remotes lists the remotes.
func (c *Client) Remotes(ctx context.Context) ([]Remote, error) {
	return call[[]Remote](ctx, c, queryTimeout, http.MethodGet, "/v1/backup/remotes", nil)
}

// AddRemote probes a remote and adds it.
func (c *Client) AddRemote(ctx context.Context, req RemoteRequest) (RemoteChanged, error) {
	return call[RemoteChanged](ctx, c, noTimeout, http.MethodPost, "/v1/backup/remotes", req)
}

// SetRemote changes a remote.
func (c *Client) SetRemote(ctx context.Context, req RemoteRequest) (RemoteChanged, error) {
	return call[RemoteChanged](ctx, c, noTimeout, http.MethodPost, "/v1/backup/remotes/set", req)
}

// RemoveRemote forgets a remote, and leaves its backups where they are.
func (c *Client) RemoveRemote(ctx context.Context, name string) (Remote, error) {
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, "/v1/backup/remotes/"+url.PathEscape(name), nil)
}

// RemoveRemoteWithSnapshots is RemoveRemote that also gives up the snapshots that only the remote has.
func (c *Client) RemoveRemoteWithSnapshots(ctx context.Context, name string) (Remote, error) {
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, "/v1/backup/remotes/"+url.PathEscape(name)+"?drop_snapshots=1", nil)
}

// RunBackupTask waits for a task on remotes. The task goes on if ctx ends.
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

// BackupStatus lists the managed states of a system, or of all if system is "".
func (c *Client) BackupStatus(ctx context.Context, system string) ([]BackupStatus, error) {
	return call[[]BackupStatus](ctx, c, queryTimeout, http.MethodGet, "/v1/backup/status?system="+url.QueryEscape(system), nil)
}
