package api

import (
	"context"
	"net/http"
	"net/url"
)

// EventEvicted is the kind of the event that a snapshot or an old package has given way on a disk that fills.
const EventEvicted = "evicted"

// NodeDisk is a row of GET /v1/disks: the file system of a node's data directory, in bytes.
type NodeDisk struct {
	Node      string        `json:"node"`
	Dir       string        `json:"dir"`
	Size      int64         `json:"size"`
	Free      int64         `json:"free"`
	Reserve   int64         `json:"reserve"`   // what snapshots and test restores leave free
	Data      int64         `json:"data"`      // of all services
	Store     int64         `json:"store"`     // snapshots, packages and images
	Unpacked  int64         `json:"unpacked"`  // packages and images
	Logs      int64         `json:"logs"`      // of the services and the cluster
	Temporary int64         `json:"temporary"` // dumps, builds and scratch instances
	Other     int64         `json:"other"`     // the rest of the machine, and what the file system keeps for root
	Services  []ServiceDisk `json:"services"`  // the largest first
	Error     string        `json:"error,omitempty"`
	Mirrors   []MirrorCopy  `json:"mirrors,omitempty"` // each is also among Services, as mirror-disk
}

// MirrorCopy is a node's copy of a system's mirror.
type MirrorCopy struct {
	System   string        `json:"system"`
	Primary  bool          `json:"primary"`
	Size     int64         `json:"size"`
	Used     int64         `json:"used"`               // as its primary has last seen; 0 if that is not known
	Services []ServiceDisk `json:"services,omitempty"` // the states on a primary, unless its writes are held
}

// ServiceDisk is the room that a service's data take on a node.
type ServiceDisk struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Bytes   int64  `json:"bytes"`
	// Layer is the part of Bytes that the service's containers have written outside their volumes.
	Layer int64 `json:"layer,omitempty"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
}

// Disks measures the disk of a node, or for "" those of all.
func (c *Client) Disks(ctx context.Context, node string) ([]NodeDisk, error) {
	return call[[]NodeDisk](ctx, c, stateTimeout, http.MethodGet, "/v1/disks?node="+url.QueryEscape(node), nil)
}
