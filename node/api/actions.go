package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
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
	// HostPath says what a restore would change, if the data of the request's service is in a host path.
	HostPath *HostPathChange `json:"host_path,omitempty"`
}

// HostPathChange counts the files that a restore would change in a host path, judging by their sizes, times, owners and modes.
type HostPathChange struct {
	Path         string   `json:"path"`
	Node         string   `json:"node"`
	Deleted      uint64   `json:"deleted"` // files that the snapshot lacks
	DeletedBytes uint64   `json:"deleted_bytes"`
	FirstDeleted []string `json:"first_deleted,omitempty"` // a few of them, relative to the path
	Replaced     uint64   `json:"replaced"`
	Added        uint64   `json:"added"` // files that only the snapshot has
}

func (c HostPathChange) String() string {
	deleted := fmt.Sprintf("%d files", c.Deleted)
	if c.Deleted == 1 {
		deleted = "1 file"
	}
	if c.Deleted > 0 {
		examples := fmt.Sprintf("%q", c.FirstDeleted)
		deleted += fmt.Sprintf(" (%s, such as %s)", units.Bytes(int64(c.DeletedBytes)), examples[1:len(examples)-1])
	}
	return fmt.Sprintf("In %s on %s, the restore deletes %s, replaces %d and brings back %d.", c.Path, c.Node, deleted, c.Replaced, c.Added)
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
