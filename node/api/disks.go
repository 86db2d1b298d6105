package api

import (
	"context"
	"net/http"
	"net/url"
)

// EventEvicted is the kind of event for a snapshot or an old package that was removed from a node because its disk was filling up.
const EventEvicted = "evicted"

// NodeDisk is a row of GET /v1/disks: the file system of a node's data directory, in bytes.
type NodeDisk struct {
	Node      string        `json:"node"`
	Dir       string        `json:"dir"`
	Size      int64         `json:"size"`
	Free      int64         `json:"free"`
	Reserve   int64         `json:"reserve"`   // space that snapshots and test restores must leave free
	Data      int64         `json:"data"`      // data of all services
	Store     int64         `json:"store"`     // snapshots, packages and images
	Unpacked  int64         `json:"unpacked"`  // unpacked packages and images
	Logs      int64         `json:"logs"`      // logs of the services and the cluster, and the node's spare space
	Temporary int64         `json:"temporary"` // dumps, builds, scratch instances, and containers' files that are being deleted
	Other     int64         `json:"other"`     // all other files on the machine, and the space that the file system reserves for root
	Services  []ServiceDisk `json:"services"`  // sorted by size, largest first
	Error     string        `json:"error,omitempty"`
	Mirrors   []MirrorCopy  `json:"mirrors,omitempty"` // each mirrored disk is also listed in Services, as mirror-disk
	// Inodes is how many files and directories the file system can hold; 0 if their number is not limited.
	Inodes     int64 `json:"inodes,omitempty"`
	InodesFree int64 `json:"inodes_free,omitempty"`
}

// MirrorCopy is one node's copy of a system's mirrored disk.
type MirrorCopy struct {
	System   string        `json:"system"`
	Primary  bool          `json:"primary"`
	Size     int64         `json:"size"`
	Used     int64         `json:"used"`               // bytes in use, as last measured on the primary; 0 if unknown
	Services []ServiceDisk `json:"services,omitempty"` // the volumes on the disk; listed only on the primary, and not while its writes are blocked
}

// ServiceDisk is the disk space that a service's data uses on one node.
type ServiceDisk struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Bytes   int64  `json:"bytes"`
	Inodes  int64  `json:"inodes,omitempty"` // files and directories
	// Layer is the part of Bytes that the service's containers have written outside their volumes.
	Layer int64 `json:"layer,omitempty"`
	// LeftByMove is the part of Layer that belongs to containers which have moved to other nodes. gc deletes it.
	LeftByMove int64 `json:"left_by_move,omitempty"`
	// Label is the service's display name, as in Instance.
	Label string `json:"label,omitempty"`
}

// Disks returns the disk usage of a node, or of all nodes if node is "".
func (c *Client) Disks(ctx context.Context, node string) ([]NodeDisk, error) {
	return call[[]NodeDisk](ctx, c, stateTimeout, http.MethodGet, "/v1/disks?node="+url.QueryEscape(node), nil)
}
