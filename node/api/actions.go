package api

import (
	"context"
	"net/http"
	"time"
)

// ActionPlan says what a drain, a snapshot or a restore would do. Plans have routes of their own, because an earlier
// release would ignore a new field in the request, and act.
type ActionPlan struct {
	Summary  string   `json:"summary"`
	Steps    []string `json:"steps"` // for people, in order
	Warnings []string `json:"warnings"`
	Plans    []Plan   `json:"plans"` // of the systems that would get a new generation
	// Generation is the snapshot that a restore would load. Send it with the restore: a newer one may be taken meanwhile.
	Generation uint64 `json:"generation,omitempty"`
	// Promotion is set if a take-over would use a replica, and no snapshot.
	Promotion *Promotion `json:"promotion,omitempty"`
	// At is the time of the data of Generation.
	At time.Time `json:"at,omitzero"`
	// Lost says that a restore has no present data to keep.
	Lost bool `json:"lost,omitempty"`
	// With are those of a request's further stores that go together with its service.
	With Stores `json:"with,omitempty"`
}

// PlanDrain returns what Drain would do, or its refusal.
func (c *Client) PlanDrain(ctx context.Context, req DrainRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/drain/plan", req)
}

// PlanSnapshot returns what TakeSnapshot would do, or its refusal.
func (c *Client) PlanSnapshot(ctx context.Context, req SnapshotRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/snapshots/plan", req)
}

// PlanCopySnapshot returns the warnings for restoring what CopySnapshot would copy. It does not look for the snapshot.
func (c *Client) PlanCopySnapshot(ctx context.Context, req CopySnapshotRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/snapshots/copy/plan", req)
}

// PlanRestore returns what Restore would do, or its refusal.
func (c *Client) PlanRestore(ctx context.Context, req RestoreRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/restore/plan", req)
}
