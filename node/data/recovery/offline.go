package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Offline is a backup that is read without a running cluster. The caller must close it.
type Offline struct{ src *openedBackup }

// OpenOffline opens a backup. It never writes to the remote.
func OpenOffline(ctx context.Context, from api.BackupSource) (*Offline, error) {
	src, err := openWithRecoveryKey(ctx, from)
	if err != nil {
		return nil, err
	}
	return &Offline{src}, nil
}

// Close releases the connections.
func (o *Offline) Close() { o.src.close() }

// Contents lists the backups on the remote, and the snapshots in the opened backup.
func (o *Offline) Contents() api.BackupContents {
	out := api.BackupContents{Backup: backupNameOf(o.src.backup.BackupRef), Snapshots: []api.BackedUpSnapshot{}, Warnings: o.src.warnings}
	for _, ref := range o.src.all {
		out.Backups = append(out.Backups, backupNameOf(ref))
	}
	for _, snap := range o.src.backup.Snapshots {
		described := describeSnapshot(snap)
		described.HostPath = o.src.state.PolicyOf(snap.CustodyKey()).HostPath
		described.Name = view.Labels(o.src.state, snap.System).Name(snap.Service)
		out.Snapshots = append(out.Snapshots, described)
	}
	return out
}

// Find returns the given snapshot of SERVICE or SERVICE/TYPE; number 0 selects the newest that is not bad. system may be empty if only
// one system has that service.
func (o *Offline) Find(system, typed string, generation uint64) (api.BackedUpSnapshot, error) {
	var components, all []string
	for _, x := range o.src.backup.Snapshots {
		labels := view.Labels(o.src.state, x.System)
		service := labels.ResolveData(typed, func(name string) bool { return len(o.src.state.ServiceInstances(x.System, name)) > 0 })
		all = append(all, labels.Name(x.Service)+" in system "+x.System)
		if cmp.Or(system, x.System) != x.System {
			continue
		}
		if set := findDataSet(o.src.state, x.System, service); set.Has(x) {
			components = append(components, snapshots.NameAmong(o.src.state, set, o.src.backup.Snapshots, service, generation))
		} else if service == x.Service || service == x.Service+"/"+x.Container {
			components = append(components, x.CustodyKey())
		}
	}
	where := "backup " + o.src.backup.ID
	switch components = slices.Compact(components); len(components) {
	case 0:
		return api.BackedUpSnapshot{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no data of %s", where, typed),
			Hint: fmt.Sprintf("It has %.500s.", cmp.Or(strings.Join(slices.Compact(all), ", "), "no snapshots"))}
	case 1:
		snap, err := pickSnapshot(o.src.backup.Snapshots, components[0], generation, where)
		found := describeSnapshot(snap)
		found.Name = view.Labels(o.src.state, snap.System).Name(snap.Service)
		return found, err
	}
	return api.BackedUpSnapshot{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%s has %s", where, strings.Join(components, " and ")),
		Hint: "Specify which service you mean, with --system or as SERVICE/TYPE."}
}

// findDataSet looks up a service's data by name. A service without data of its own stands for the only volume that it writes, because its data may
// have moved there when it got replicas.
func findDataSet(s *state.State, system, service string) state.DataSet {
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

// PassedOver explains why the snapshot that Find has chosen is not the newest that the cluster had.
func (o *Offline) PassedOver(best api.BackedUpSnapshot) []string {
	return snapshots.PassedOver(o.src.state, o.src.backup.Snapshots, state.Snapshot{System: best.System, Service: best.Service, Container: best.Type, Generation: best.Generation})
}

// ExportPart downloads the file or directory at path of a snapshot into the directory scratch, and then writes it to w as a tar archive. An empty
// path exports everything. progress may be nil.
func (o *Offline) ExportPart(ctx context.Context, of api.BackedUpSnapshot, path, scratch string, w io.Writer, progress func(done, total int64)) (err error) {
	snap, err := pickSnapshot(o.src.backup.Snapshots, state.CustodyKey(of.System, of.Service, of.Type), of.Generation, "the backup")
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
	if path != "" || !fitsTwice { // stream from the remote only for a single path or on a nearly full disk, because streaming needs more requests
		if path == "" && progress != nil {
			w = &exportProgressWriter{Writer: w, total: snap.Size, progress: progress}
		}
		return o.src.streamSnapshot(ctx, store, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
			return volumes.Export(snap, w, func(w io.Writer) error { return from.ExportPart(ctx, root, path, w) })
		})
	}
	snap.Facts = "" // a tar archive lacks the snapshot's metadata (Facts), so damaged metadata must not fail the export
	if err := o.src.fetchSnapshot(ctx, store, snap, progress); err != nil {
		return err
	}
	return volumes.Export(snap, w, func(w io.Writer) error { return store.ExportTar(ctx, root, w) })
}

type exportProgressWriter struct {
	io.Writer
	done, total int64
	progress    func(done, total int64)
}

func (w *exportProgressWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	w.done += int64(n)
	w.progress(min(w.done, w.total), w.total) // capped, because tar headers make the archive larger than the snapshot
	return n, err
}
