package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// RemotePlanRequest is the body of POST /v1/backup/plan. It has one of its fields.
type RemotePlanRequest struct {
	Set    *RemoteRequest `json:"set,omitempty"`
	Prune  *PruneRequest  `json:"prune,omitempty"`
	Remove string         `json:"remove,omitempty"` // the name of a remote
}

// RemotePlan is what a command for a remote gives up.
type RemotePlan struct {
	Remote string `json:"remote"`
	// Snapshots are those of which the remote has the last copy.
	Snapshots []RemoteSnapshot `json:"snapshots,omitempty"`
	// Seal stands for Snapshots in the request for a removal.
	Seal string `json:"seal,omitempty"`
	// Foreign are those that it holds for clusters that wrote there before.
	Foreign []RemoteSnapshot `json:"foreign,omitempty"`
	// LeftBehind are the newest backed-up snapshots, which stay in a place that the cluster no longer reads.
	LeftBehind []RemoteSnapshot `json:"left_behind,omitempty"`
	Backups    []string         `json:"backups,omitempty"` // the ids of those that are dropped, or expire
	History    []DroppedHistory `json:"history,omitempty"` // what is in them
	Unread     string           `json:"unread,omitempty"`  // why it is not known which backups expire
	Writer     *DisplacedWriter `json:"writer,omitempty"`
}

// IsHarmless reports whether the command gives up nothing.
func (p RemotePlan) IsHarmless() bool {
	return len(p.Snapshots)+len(p.Foreign)+len(p.LeftBehind)+len(p.Backups) == 0 && p.Unread == "" && p.Writer == nil
}

// RemoteSnapshot is a snapshot in a RemotePlan.
type RemoteSnapshot struct {
	System     string    `json:"system"`
	Service    string    `json:"service"`
	Generation uint64    `json:"generation"`
	ID         string    `json:"id"`
	At         time.Time `json:"at"`
}

// DroppedHistory is what goes of a service's data with some backups. Without a service, it is of the deployments and secrets.
type DroppedHistory struct {
	System  string    `json:"system,omitempty"`
	Service string    `json:"service,omitempty"`
	Backups int       `json:"backups"`
	Oldest  time.Time `json:"oldest"`
	Newest  time.Time `json:"newest"`
	Last    bool      `json:"last"` // no other backup on the remote has these data
}

// DisplacedWriter is another cluster, which can no longer back up to a remote once this one takes it.
type DisplacedWriter struct {
	LastBackup    *time.Time `json:"last_backup"`    // null: none
	SinceRecovery bool       `json:"since_recovery"` // it has written there since this cluster was recovered
}

// PruneRequest is the body of POST /v1/backup/prune-planned.
type PruneRequest struct {
	Name          string `json:"name"`
	Damaged       bool   `json:"damaged,omitempty"`        // also drop the backups and snapshots that are not whole
	FormerWriters bool   `json:"former_writers,omitempty"` // also drop the snapshots that the remote holds for other clusters
	// Plan names all that may go. It is left out to ask for a plan.
	Plan *RemotePlan `json:"plan,omitempty"`
}

// PlanRemote says what a command for a remote would give up.
func (c *Client) PlanRemote(ctx context.Context, req RemotePlanRequest) (RemotePlan, error) {
	return call[RemotePlan](ctx, c, noTimeout, http.MethodPost, "/v1/backup/plan", req)
}

// PruneAsPlanned drops no more than a plan names. It stops if ctx ends.
func (c *Client) PruneAsPlanned(ctx context.Context, req PruneRequest) (BackupOutcome, error) {
	return call[BackupOutcome](ctx, c, noTimeout, http.MethodPost, "/v1/backup/prune-planned", req)
}

// RemoveRemoteAsPlanned is RemoveRemoteWithSnapshots that refuses if those are not the snapshots of a plan.
func (c *Client) RemoveRemoteAsPlanned(ctx context.Context, p RemotePlan) (Remote, error) {
	path := "/v1/backup/remotes/" + url.PathEscape(p.Remote) + "?drop_snapshots=1&seal=" + url.QueryEscape(p.Seal)
	return call[Remote](ctx, c, changeTimeout, http.MethodDelete, path, nil)
}
