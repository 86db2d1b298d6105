package server

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/server/resumable"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
)

// An import uploads an archive as a snapshot of a volume that need not be deployed yet. A deploy then names it in PlanRequest.Imports.

const (
	importZstdWindowBytes = 8 << 20 // the maximum zstd window, in bytes
	importMemoryPerEntry  = 1 << 10 // estimated bytes of memory per file, because an import keeps all names in memory
	maxImportBytes        = 1 << 50 // size limit in bytes for an import, counting the holes of sparse files
)

var importSourceIDPattern = regexp.MustCompile(`^[0-9a-f]{16,64}$`)

// imports answers the requests of imports, and keeps the uploads that are under way.
type imports struct {
	cluster *cluster.Client
	store   *snapshotstore.Store
	states  *data.Store
	agent   *agent.Agent
	uploads resumable.Uploads
}

func (n *Server) getVolumes(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system := cluster.SystemOf(r.URL.Query().Get("system"))
	out := api.Volumes{Standings: map[string]string{}, Imported: timelines.ImportedVolumes(s, system)}
	for service, standing := range timelines.VolumeStandings(s, system) {
		out.Standings[service] = string(standing)
	}
	return out, nil
}

func importedServiceType(server bool) string {
	if server {
		return types.PostgreSQLServer
	}
	return types.Volume
}

func (n *imports) postImport(_ context.Context, req api.ImportRequest) (api.Import, error) {
	s := n.cluster.Raft.State()
	snap := state.Snapshot{System: cluster.SystemOf(req.System), Service: req.Service, Container: importedServiceType(req.Server), Type: importedServiceType(req.Server), Why: "imported " + req.Source}
	switch {
	case !state.ValidSystem(snap.System) || !state.ValidName(snap.Service) || !importSourceIDPattern.MatchString(req.Source):
		return api.Import{}, &api.Error{Code: api.CodeUsage, Message: "an import needs the names of a system and a service, and 16 to 64 hexadecimal digits as its source"}
	}
	if u := n.uploads.Find(snap.CustodyKey(), req.Source); u != nil {
		return api.Import{Received: u.Received()}, nil
	}
	if done, ok := s.NewestSnapshot(snap.CustodyKey(), func(x state.Snapshot) bool { return x.Why == snap.Why && !x.Bad() && state.HeldByOther(s, x, "") }); ok {
		return api.Import{Snapshot: done.ID}, nil
	}
	if err := disk.WithinBudget(n.store.Dir(), req.Room); err != nil {
		return api.Import{}, n.importError(err)
	}
	return api.Import{}, n.importError(n.uploads.Begin(snap.CustodyKey(), req.Source, func(ctx context.Context, from io.Reader) (string, error) {
		buffered := bufio.NewReader(from)
		_, _ = buffered.Peek(1) // wait for the upload to begin, because until then no client could receive an error
		return n.storeImport(ctx, snap, buffered)
	}))
}

func (n *imports) putImport(r *http.Request) (any, error) {
	q := r.URL.Query()
	offset, err := strconv.ParseInt(q.Get("offset"), 10, 64)
	if err != nil || offset < 0 {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.40q is no offset", q.Get("offset"))}
	}
	u := n.uploads.Find(state.CustodyKey(cluster.SystemOf(q.Get("system")), q.Get("service"), importedServiceType(q.Get("server") != "")), q.Get("source"))
	if u == nil {
		return nil, n.importError(resumable.ErrBroken)
	}
	rest, err := zstd.NewReader(r.Body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(importZstdWindowBytes))
	if err != nil {
		return nil, err
	}
	defer rest.Close()
	id, err := u.Finish(offset, rest)
	return api.Import{Received: u.Received(), Snapshot: id}, n.importError(err)
}

// storeImport stores an uploaded archive as the content of snap, and adds the snapshot to the catalogue.
func (n *imports) storeImport(ctx context.Context, snap state.Snapshot, from io.Reader) (id string, err error) {
	entries := uint64(confine.AvailableMemory() / importMemoryPerEntry)
	opts := archive.Options{IDs: volumes.ImportedIDs{}, Limits: snapshotstore.Limits{Entries: entries, Files: entries, Bytes: maxImportBytes}}
	n.states.UseKey(n.cluster.Raft.State())
	if snap, err = n.states.Import(ctx, snap, from, opts); err != nil {
		return "", err
	}
	snap.Node, snap.At = n.cluster.Self, time.Now().UTC()
	snap, _, err = n.agent.Catalogue.Add(ctx, snap, true)
	return snap.ID, err
}

func (n *imports) importError(err error) error {
	switch {
	case errors.Is(err, resumable.ErrBroken):
		return &api.Error{Code: api.CodeStale, Message: err.Error(), Hint: "Run the command again."}
	case disk.IsFull(err):
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the data does not fit on the disk of %s: %v", n.cluster.Name, err),
			Hint: "Free some disk space (see isonomia df), or bind-mount the data from a directory on the node."}
	case errors.Is(err, tar.ErrHeader), errors.Is(err, io.ErrUnexpectedEOF):
		return &api.Error{Code: api.CodeUsage, Message: "the upload is not a tar archive, or is incomplete"}
	case errors.Is(err, snapshotstore.ErrTar), errors.As(err, new(*snapshotstore.EntryError)):
		return &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	return err
}
