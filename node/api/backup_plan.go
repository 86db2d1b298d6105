package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// RemotePlanRequest is the body of POST /v1/backup/plan. Exactly one of its fields is set.
type RemotePlanRequest struct {
	Set    *RemoteRequest `json:"set,omitempty"`
	Prune  *PruneRequest  `json:"prune,omitempty"`
	Remove string         `json:"remove,omitempty"` // name of the backup remote to remove
}

// RemotePlan lists the backups and snapshots that would be lost by changing, pruning or removing a backup remote.
type RemotePlan struct {
	Remote string `json:"remote"`
	// Snapshots lists the snapshots whose last copy is on the remote.
	Snapshots []RemoteSnapshot `json:"snapshots,omitempty"`
	// Seal is a digest of Snapshots. A removal request sends it to confirm that list.
	Seal string `json:"seal,omitempty"`
	// Foreign lists the snapshots that other clusters stored on the remote earlier.
	Foreign []RemoteSnapshot `json:"foreign,omitempty"`
	// LeftBehind lists the newest backed-up snapshots that stay at a location which the cluster no longer reads.
	LeftBehind []RemoteSnapshot `json:"left_behind,omitempty"`
	Backups    []string         `json:"backups,omitempty"` // ids of the backups that would be deleted or would expire
	History    []DroppedHistory `json:"history,omitempty"` // the data contained in those backups
	Unread     string           `json:"unread,omitempty"`  // why the expiring backups could not be determined
	Writer     *DisplacedWriter `json:"writer,omitempty"`
	Forgotten  []string         `json:"forgotten,omitempty"` // the unrecovered systems whose last backups would begin to expire
}

// IsHarmless reports whether the planned command loses no data and displaces no other cluster.
func (p RemotePlan) IsHarmless() bool {
	return len(p.Snapshots)+len(p.Foreign)+len(p.LeftBehind)+len(p.Backups)+len(p.Forgotten) == 0 && p.Unread == "" && p.Writer == nil
}

// RemoteSnapshot is a snapshot in a RemotePlan.
type RemoteSnapshot struct {
	System     string    `json:"system"`
	Service    string    `json:"service"`
	Generation uint64    `json:"generation"`
	ID         string    `json:"id"`
	At         time.Time `json:"at"`
}

// DroppedHistory summarizes the history of one service's data that is lost when backups are deleted. With an empty Service, it describes the
// deployments and secrets.
type DroppedHistory struct {
	System  string    `json:"system,omitempty"`
	Service string    `json:"service,omitempty"`
	Backups int       `json:"backups"`
	Oldest  time.Time `json:"oldest"`
	Newest  time.Time `json:"newest"`
	Last    bool      `json:"last"` // no other backup on the remote contains this data
}

// DisplacedWriter describes another cluster that can no longer back up to a remote once this cluster becomes its writer.
type DisplacedWriter struct {
	LastBackup    *time.Time `json:"last_backup"`    // null if the other cluster has made no backup
	SinceRecovery bool       `json:"since_recovery"` // the other cluster has written to the remote since this cluster was recovered
}

// PruneRequest is the body of POST /v1/backup/prune-planned.
type PruneRequest struct {
	Name          string `json:"name"`
	Damaged       bool   `json:"damaged,omitempty"`        // also delete the incomplete or damaged backups and snapshots
	FormerWriters bool   `json:"former_writers,omitempty"` // also delete the snapshots that other clusters stored on the remote
	// Plan lists everything that may be deleted. Omit it when asking for a plan.
	Plan *RemotePlan `json:"plan,omitempty"`
}

// PlanRemote returns what changing, pruning or removing a backup remote would delete.
func (c *Client) PlanRemote(ctx context.Context, req RemotePlanRequest) (RemotePlan, error) {
	return call[RemotePlan](ctx, c, noTimeout, http.MethodPost, "/v1/backup/plan", req)
}

// PruneAsPlanned prunes a backup remote, and deletes nothing that the plan does not list. It stops if ctx is cancelled.
func (c *Client) PruneAsPlanned(ctx context.Context, req PruneRequest) (BackupOutcome, error) {
	return call[BackupOutcome](ctx, c, noTimeout, http.MethodPost, "/v1/backup/prune-planned", req)
}

// RemoveRemoteAsPlanned is like RemoveRemoteWithSnapshots, but is refused if the snapshots to discard differ from those in the plan.
func (c *Client) RemoveRemoteAsPlanned(ctx context.Context, p RemotePlan) (Remote, error) {
	path := "/v1/backup/remotes/" + url.PathEscape(p.Remote) + "?drop_snapshots=1&seal=" + url.QueryEscape(p.Seal)
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, path, nil)
}
