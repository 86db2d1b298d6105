package api

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// GCRequest is the body of POST /v1/gc: which unwanted states and snapshots to delete.
type GCRequest struct {
	System   string   `json:"system"`
	Services []string `json:"services,omitempty"` // empty: all
	// Keep is how many snapshots of each service stay; nil: all do. 0 also drops the last snapshot of services that are
	// not deployed and whose state is deleted.
	Keep       *int `json:"keep,omitempty"`
	Strays     bool `json:"strays,omitempty"`     // drop the snapshots of stale copies
	DryRun     bool `json:"dry_run,omitempty"`    // only say what would go
	Undeployed bool `json:"undeployed,omitempty"` // Services were just undeployed: their data ends even if its node is down, and that nothing is left of one is no error
	Packages   bool `json:"packages,omitempty"`   // also delete unused packages and build outputs, of all systems
	// KeepsSystem spares the secrets and the expiry of a temporary system whose last service and data are removed.
	KeepsSystem bool `json:"keeps_system,omitempty"`
	// Proposal is that of an undeploy with DeployRequest.Deletes. The request then only waits for that deletion, and returns its result.
	Proposal string `json:"proposal,omitempty"`
	// Planned is the answer to a dry run. If it is set, no data go that it does not name.
	Planned *GC `json:"planned,omitempty"`
}

// GC is the answer of POST /v1/gc.
type GC struct {
	States    []CollectedState  `json:"states"`
	Snapshots []DroppedSnapshot `json:"snapshots"`
	Unreached []string          `json:"unreached"` // nodes that did nothing, each with the reason

	Packages []CollectedPackages `json:"packages"` // by node
	Kept     []KeptCopy          `json:"kept,omitempty"`
	Logs     []CollectedLog      `json:"logs,omitempty"`
}

// Failure returns an error for the first service data, log or package that gc could not delete.
func (gc GC) Failure() error {
	for _, s := range gc.States {
		if s.Error != "" {
			return &Error{Code: CodeFailed, Message: fmt.Sprintf("the data of %s on %s was not deleted: %s", s.Service, s.Node, s.Error), Hint: "To try again, repeat the command."}
		}
	}
	for _, l := range gc.Logs {
		if l.Error != "" {
			return &Error{Code: CodeFailed, Message: fmt.Sprintf("the log of %s on %s was not deleted: %s", l.Service, l.Node, l.Error), Hint: "To try again: isonomia gc"}
		}
	}
	for _, n := range gc.Packages {
		if n.Error != "" {
			return &Error{Code: CodeFailed, Message: fmt.Sprintf("the unused packages on %s were not deleted: %s", n.Node, n.Error), Hint: "To try again: isonomia gc"}
		}
	}
	return nil
}

// CollectedLog is the log that a service, or a replica of it, has left on a node where it no longer runs.
type CollectedLog struct {
	Service string `json:"service"`
	Node    string `json:"node"` // name
	Size    int64  `json:"size"` // bytes that its deletion frees
	Deleted bool   `json:"deleted"`
	Error   string `json:"error,omitempty"`
}

// KeptCopy is an unwanted state that stays on its node, because the newer data are out of reach.
type KeptCopy struct {
	Service   string `json:"service"`
	Container string `json:"container"`
	Node      string `json:"node"` // name
	Why       string `json:"why" text:"message"`
}

// CollectedPackages are the unused packages of one node.
type CollectedPackages struct {
	Node      string          `json:"node"` // name
	Unused    []UnusedPackage `json:"unused"`
	Uploading bool            `json:"uploading,omitempty"` // recent packages were spared: a deployment may be about to use them
	Error     string          `json:"error,omitempty"`
}

// PackageKind says where an unused package comes from.
type PackageKind string

// The kinds of unused packages.
const (
	PackageUploaded  PackageKind = "package" // a package, an image or the source of a build
	PackageBuilt     PackageKind = "build-output"
	PackageUnpacked  PackageKind = "unpacked"  // the directory of a package; a rollback unpacks it again
	PackageFragments PackageKind = "fragments" // pieces of files, as an interrupted upload leaves them
)

// UnusedPackage is a package, or a copy of one, that no service, rollback or deployment needs.
type UnusedPackage struct {
	ID      string      `json:"id,omitempty"`
	Kind    PackageKind `json:"kind"`
	Service string      `json:"service,omitempty"` // one that used it, if the history still says so
	Files   []string    `json:"files,omitempty"`   // the first names in its top directory
	Size    int64       `json:"size"`              // bytes that its deletion frees
	Deleted bool        `json:"deleted"`
}

// CollectedState is an unwanted state that was on a node.
type CollectedState struct {
	Service   string `json:"service"`
	Container string `json:"container"`
	Node      string `json:"node"` // name
	Why       string `json:"why" text:"message"`
	Last      bool   `json:"last"` // the only one: a last snapshot of it is kept, unless Erased or Unsaved
	Deleted   bool   `json:"deleted"`
	Error     string `json:"error,omitempty"`
	// Erased says that no snapshot of it stays, because Keep is 0.
	Erased  bool      `json:"erased,omitempty"`
	Unsaved bool      `json:"unsaved,omitempty"` // the disk had no space for a last snapshot; earlier snapshots stay
	Damaged bool      `json:"damaged,omitempty"` // it has damaged data, which are in no snapshot
	At      time.Time `json:"at,omitzero"`       // when it was last in use, if that is known
	// HostPath is set for a host path. Its files are not deleted, and get no last snapshot.
	HostPath string `json:"host_path,omitempty"`
}

// DroppedSnapshot is a snapshot that was dropped.
type DroppedSnapshot struct {
	Service    string    `json:"service"`
	Generation uint64    `json:"generation"`
	At         time.Time `json:"at"`
	Size       int64     `json:"size"` // bytes
	Container  string    `json:"container,omitempty"`
	ID         string    `json:"id,omitempty"`
	Stray      bool      `json:"stray,omitempty"`
}

// GC deletes unwanted states, unused packages, and snapshots beyond the number to keep.
func (c *Client) GC(ctx context.Context, req GCRequest) (GC, error) {
	return call[GC](ctx, c, stateTimeout, http.MethodPost, "/v1/gc", req)
}
