package api

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// Snapshot is a row of GET /v1/snapshots?system=NAME&service=NAME: one kept snapshot of a service's data.
type Snapshot struct {
	System     string     `json:"system"`
	Service    string     `json:"service"`
	Container  string     `json:"container"`
	Component  string     `json:"component"` // the service's own, in its container
	ID         string     `json:"id"`
	Generation uint64     `json:"generation"`
	Size       int64      `json:"size"`   // bytes
	Stored     int64      `json:"stored"` // bytes that it added to the store of the node that took it
	Files      int64      `json:"files"`
	At         time.Time  `json:"at"`
	Node       string     `json:"node"` // name; that took it
	Holders    []string   `json:"holders"`
	Remote     string     `json:"remote,omitempty"` // holds it too, or in place of all nodes
	Checked    *time.Time `json:"checked"`          // null: not
	Proven     *time.Time `json:"proven"`
	Encrypted  bool       `json:"encrypted"`
	Why        string     `json:"why,omitempty"`
	// Stray marks the snapshot of an old copy, taken before the copy was deleted. It never counts as the newest.
	Stray bool `json:"stray,omitempty"`
	// Server is the product and version that wrote it.
	Server string `json:"server,omitempty"`
	// Verification is the last attempt; Proven is the time of the last success.
	Verification Verification `json:"verification,omitzero"`
	// CoversFrom and CoversUntil are set in the newest snapshot of each chain of a PostgreSQL server: see RestoreRequest.At.
	CoversFrom  time.Time `json:"covers_from,omitzero"`
	CoversUntil time.Time `json:"covers_until,omitzero"`
	// Carrier is the service of type postgresql whose snapshots have this service's data too.
	Carrier string `json:"carrier,omitempty"`
	// InheritedBy is the service that has these data now, after a rename or a change of replicas. A restore goes there.
	InheritedBy string `json:"inherited_by,omitempty"`
	// CutWith names the other stores of its application that have a snapshot of the same moment, and CutLacks those that were
	// to have one.
	CutWith  []string `json:"cut_with,omitempty"`
	CutLacks []string `json:"cut_lacks,omitempty"`
	// ShownWhy is Why in the words that people see. It is absent if those are the same.
	ShownWhy string `json:"shown_why,omitempty"`
}

// NewestSnapshots returns the newest snapshot of each service and container, ignoring strays. list must be sorted newest first.
func NewestSnapshots(list []Snapshot) []Snapshot {
	list = slices.DeleteFunc(list, func(s Snapshot) bool { return s.Stray })
	return slices.CompactFunc(list, func(a, b Snapshot) bool { return a.Service == b.Service && a.Container == b.Container })
}

// SnapshotRequest is the body of POST /v1/snapshots.
type SnapshotRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Why     string `json:"why,omitempty"`
	// With are stores to cut at the same moment. The plan says which can be.
	With *Stores `json:"with,omitempty"`
	// NewDisk says that the data of Service, a host path, has been moved to the file system that holds the path now. It excludes With.
	NewDisk bool `json:"new_disk,omitempty"`
}

// SnapshotTaken is the answer of POST /v1/snapshots.
type SnapshotTaken struct {
	Snapshot
	New   bool          `json:"new"`   // false: nothing had changed since the newest one
	Pause time.Duration `json:"pause"` // nanoseconds for which the service was stopped
	// LeftOut names what of the state is not in the snapshot, with the reason: "app.sock (a socket)".
	LeftOut []string `json:"left_out"`
	// Warnings say what a restore of an imported dump may change.
	Warnings []string `json:"warnings,omitempty" text:"message"`
	// With answers for those of the request.
	With []SnapshotTaken `json:"with,omitempty"`
}

// RestoreRequest is the body of POST /v1/restore.
type RestoreRequest struct {
	System     string `json:"system,omitempty"`
	Service    string `json:"service"`
	Generation uint64 `json:"generation,omitempty"` // 0: the newest
	// TakeOver lets a state whose node is down go on elsewhere from the snapshot. Data that the node wrote later are
	// only on that node.
	TakeOver bool `json:"take_over,omitempty"`
	// MoreFollow says that another take-over follows. Without it, the answer to a take-over waits until the services run.
	MoreFollow bool `json:"more_follow,omitempty"`
	// Continues says that the same command has restored other data already. The request then goes before waiting deployments, and waits for a running
	// one as long as that takes.
	Continues bool `json:"continues,omitempty"`
	// Force has a take-over not wait for the end of the service's lease. The caller knows that its machine is off.
	Force bool   `json:"force,omitempty"`
	By    string `json:"by,omitempty"` // see DeployRequest
	// At, in place of Generation, is the time to which a PostgreSQL server or one of its databases returns.
	At time.Time `json:"at,omitzero"`
	// Planned is from the plan of a take-over. If it is set, one that would lose more is refused.
	Planned *RestoreSource `json:"planned,omitempty"`
	// With are stores to restore in the same deployment. The plan says which can be. Those without a number get the snapshot
	// of the same moment.
	With *Stores `json:"with,omitempty"`
}

// Restored is the answer of POST /v1/restore. After a take-over the service has not started yet, so only Service,
// Generation, Size, MayRunOn and Destination are set.
type Restored struct {
	Service    string        `json:"service"`
	Node       string        `json:"node"`
	Generation uint64        `json:"generation"` // that was restored
	Now        uint64        `json:"now"`        // the new number under which the restored content is recorded
	Safety     uint64        `json:"safety"`     // the snapshot of the replaced data; 0 if none were saved
	Size       int64         `json:"size"`
	Pause      time.Duration `json:"pause"` // nanoseconds
	// MayRunOn names the unreachable node on which the service may still run after a take-over.
	MayRunOn string `json:"may_run_on,omitempty"`
	// Destination says on which nodes and at which addresses the system's services continue after a take-over. It is absent while other data of
	// the system still waits for a take-over, or if the services have not been placed within a few seconds.
	Destination string `json:"destination,omitempty"`
	// Undeployed says that the service is not deployed, so it gets the data at its next deployment.
	Undeployed bool `json:"undeployed,omitempty"`
	// SetAside names the damaged data that this restore or an earlier one has kept on Node. No snapshot has them.
	SetAside string `json:"set_aside,omitempty"`
	// Omitted names the derived objects that could not be built from the restored rows, each with the reason.
	Omitted string `json:"omitted,omitempty"`
	// Promotion is set if a take-over used a replica, and no snapshot. Service is then its server.
	Promotion *Promotion `json:"promotion,omitempty"`
	// Warning says how the stores of the application may now disagree.
	Warning string `json:"warning,omitempty" text:"message"`
	// With answers for those of the request.
	With *[]Restored `json:"with,omitempty"`
	// HostPath says what the restore has changed, if the data is in a host path that services use.
	HostPath *HostPathChange `json:"host_path,omitempty"`
}

// Kinds of events about data that are in no snapshot.
const (
	EventSetAside   = "set-aside"   // a restore keeps a damaged database on its server
	EventArchiveGap = "archive-gap" // WAL of a server is in no chain
	EventLeftOut    = "left-out"    // a state moves or is restored without some of its parts
)

// stateTimeout is that of work whose time grows with the size of a state.
const stateTimeout = noTimeout

// Snapshots lists the kept snapshots of a service, newest first. If service is empty, it lists those of the whole
// system.
func (c *Client) Snapshots(ctx context.Context, system, service string) ([]Snapshot, error) {
	path := "/v1/snapshots?" + url.Values{"system": {system}, "service": {service}, "consistent": {"1"}}.Encode()
	return call[[]Snapshot](ctx, c, queryTimeout, http.MethodGet, path, nil)
}

// TakeSnapshot takes a snapshot of a service's state, wherever it is.
func (c *Client) TakeSnapshot(ctx context.Context, req SnapshotRequest) (SnapshotTaken, error) {
	return call[SnapshotTaken](ctx, c, stateTimeout, http.MethodPost, "/v1/snapshots", req)
}

// Restore replaces the state of a service by a kept snapshot of it.
func (c *Client) Restore(ctx context.Context, req RestoreRequest) (Restored, error) {
	return call[Restored](ctx, c, stateTimeout, http.MethodPost, "/v1/restore", req)
}
