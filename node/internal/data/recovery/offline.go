package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Offline is a backup that is read without a cluster. Close it.
type Offline struct{ src *source }

// OpenOffline opens a backup. It never writes to the remote.
func OpenOffline(ctx context.Context, from api.BackupSource) (*Offline, error) {
	src, err := unlock(ctx, from)
	if err != nil {
		return nil, err
	}
	return &Offline{src}, nil
}

// Close releases the connections.
func (o *Offline) Close() { o.src.close() }

// Contents lists what is there.
func (o *Offline) Contents() api.BackupContents {
	out := api.BackupContents{Backup: nameOf(o.src.backup.BackupRef), Snapshots: []api.BackedUpSnapshot{}, Warnings: o.src.warnings}
	for _, ref := range o.src.all {
		out.Backups = append(out.Backups, nameOf(ref))
	}
	for _, snap := range o.src.backup.Snapshots {
		out.Snapshots = append(out.Snapshots, describe(snap))
	}
	return out
}

// Find returns a generation of SERVICE or SERVICE/TYPE, or with 0 the newest that is not bad. system may be empty if only
// one has that service.
func (o *Offline) Find(system, service string, generation uint64) (api.BackedUpSnapshot, error) {
	var components, all []string
	for _, x := range o.src.backup.Snapshots {
		all = append(all, x.Service+" in system "+x.System)
		if cmp.Or(system, x.System) != x.System {
			continue
		}
		if set := dataSetCalled(o.src.state, x.System, service); set.Has(x) {
			components = append(components, plan.NameAmong(o.src.state, set, o.src.backup.Snapshots, service, generation))
		} else if service == x.Service || service == x.Service+"/"+x.Container {
			components = append(components, x.CustodyKey())
		}
	}
	where := "backup " + o.src.backup.ID
	switch components = slices.Compact(components); len(components) {
	case 0:
		return api.BackedUpSnapshot{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no data of %s", where, service),
			Hint: fmt.Sprintf("It has %.500s.", cmp.Or(strings.Join(slices.Compact(all), ", "), "no snapshots"))}
	case 1:
		snap, err := pick(o.src.backup.Snapshots, components[0], generation, where)
		return describe(snap), err
	}
	return api.BackedUpSnapshot{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%s has %s", where, strings.Join(components, " and ")),
		Hint: "Specify which service you mean, with --system or as SERVICE/TYPE."}
}

// dataSetCalled also takes a service without data of its own for the only volume that it writes: it may have got replicas since.
func dataSetCalled(s *state.State, system, service string) state.DataSet {
	set, ok := s.DataSetCalled(system, service)
	if ok || len(s.ServiceSnapshots(system, service)) > 0 {
		return set
	}
	for _, r := range s.ServiceInstances(system, service) {
		if written := r.Spec.Launch.Writes(); len(written) == 1 && !r.Managed {
			return s.DataSetIn(system, written[0])
		}
	}
	return set
}

// PassedOver says why the snapshot that Find has chosen is not the newest that the cluster had.
func (o *Offline) PassedOver(best api.BackedUpSnapshot) []string {
	return plan.PassedOver(o.src.state, o.src.backup.Snapshots, state.Snapshot{System: best.System, Service: best.Service, Container: best.Type, Generation: best.Generation})
}

// Export writes a snapshot as a tar archive, once all of it has arrived in the directory scratch. progress may be nil.
func (o *Offline) Export(ctx context.Context, of api.BackedUpSnapshot, scratch string, w io.Writer, progress func(done, total int64)) (err error) {
	return o.ExportPart(ctx, of, "", scratch, w, progress)
}

// ExportPart is Export for one file or directory, unless path is "". It downloads little else.
func (o *Offline) ExportPart(ctx context.Context, of api.BackedUpSnapshot, path, scratch string, w io.Writer, progress func(done, total int64)) (err error) {
	snap, err := pick(o.src.backup.Snapshots, state.CustodyKey(of.System, of.Service, of.Type), of.Generation, "the backup")
	if err != nil {
		return err
	}
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return err
	}
	store, err := o.src.openStore(scratch)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	fitsTwice := !disk.IsFull(disk.RoomFor(scratch, 2*snap.Size))
	if path != "" || !fitsTwice { // a stream needs more requests
		if path == "" && progress != nil {
			w = &countingWriter{Writer: w, total: snap.Size, progress: progress}
		}
		return o.src.stream(ctx, store, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
			return volumes.Export(snap, w, func(w io.Writer) error { return from.ExportPart(ctx, root, path, w) })
		})
	}
	snap.Facts = "" // an archive has none, so damage to them does not matter
	if err := o.src.fetch(ctx, store, snap, progress); err != nil {
		return err
	}
	return volumes.Export(snap, w, func(w io.Writer) error { return store.ExportTar(ctx, root, w) })
}

// countingWriter reports how much of a snapshot has been written as an archive.
type countingWriter struct {
	io.Writer
	done, total int64
	progress    func(done, total int64)
}

func (w *countingWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	w.done += int64(n)
	w.progress(min(w.done, w.total), w.total) // the archive has headers too
	return n, err
}
