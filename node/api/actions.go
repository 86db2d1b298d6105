package api

import (
	"context"
	"net/http"
	"time"
)

// ActionPlan is the dry-run result of a drain, a snapshot or a restore. Dry runs have their own routes, because an earlier release would ignore a
// dry-run field in the request, and perform the action.
type ActionPlan struct {
	Summary  string   `json:"summary"`
	Steps    []string `json:"steps"` // human-readable steps, in order
	Warnings []string `json:"warnings"`
	Plans    []Plan   `json:"plans"` // one plan for each system that would get a new generation
	// Generation is the number of the snapshot that a restore would load. Send it with the restore, in case a newer snapshot is taken meanwhile.
	Generation uint64 `json:"generation,omitempty"`
	// Promotion is set if a failover would promote a replica instead of loading a snapshot.
	Promotion *Promotion `json:"promotion,omitempty"`
	// At is the time at which the snapshot to be loaded was taken.
	At time.Time `json:"at,omitzero"`
	// Lost is set if the service's current data is lost, so a restore has nothing to save first.
	Lost bool `json:"lost,omitempty"`
	// With lists the other volumes and databases of the request that are handled together with its service.
	With Stores `json:"with,omitempty"`
}

// PlanDrain returns what Drain would do, or the error with which it would be refused.
func (c *Client) PlanDrain(ctx context.Context, req DrainRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/drain/plan", req)
}

// PlanSnapshot returns what TakeSnapshot would do, or the error with which it would be refused.
func (c *Client) PlanSnapshot(ctx context.Context, req SnapshotRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/snapshots/plan", req)
}

// PlanRestore returns what Restore would do, or the error with which it would be refused.
func (c *Client) PlanRestore(ctx context.Context, req RestoreRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/restore/plan", req)
}

// WholeRestoreRequest is the body of POST /v1/restore/whole/plan. Without a Service, it selects everything that has a snapshot or, with TakeOver, whose
// node is down. An empty list in With selects the rest of the Service's application.
type WholeRestoreRequest RestoreRequest

// PlanWholeRestore returns the requests of a restore in their order, one for each group that is restored together.
func (c *Client) PlanWholeRestore(ctx context.Context, req WholeRestoreRequest) ([]RestoreRequest, error) {
	return call[[]RestoreRequest](ctx, c, stateTimeout, http.MethodPost, "/v1/restore/whole/plan", req)
}
