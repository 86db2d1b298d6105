package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file saves the data on a node's copy of a mirror before that copy is deleted or overwritten.

// snapshotAndRemoveCopy snapshots a copy of the mirror that may have writes that no other copy has, and then deletes it.
func (x *mirror) snapshotAndRemoveCopy(ctx context.Context, own reconcile.MirrorCopy) error {
	if err := x.snapshotWithBackoff(ctx, own); err != nil {
		return err
	}
	return x.removeLocalCopy(ctx)
}

// saveDifferingCopy snapshots a replica that differs from its primary, and then lets the primary overwrite it. The snapshot is needed because a
// comparison cannot tell which copy is right. The replica keeps its blocks, so that only the differences are sent.
func (x *mirror) saveDifferingCopy(ctx context.Context, me state.Replica) error {
	if x.diskStatus(x.system).Exists {
		err := x.updateCopyRecord(func(n *mirrorCopyRecord) {
			n.Differs = true
			n.forgetPartner()
		})
		if err != nil {
			return err
		}
		own, err := x.observeCopy()
		if err != nil {
			return err
		}
		if err := x.snapshotWithBackoff(ctx, own); err != nil {
			return err
		}
	}
	if err := x.updateCopyRecord(func(n *mirrorCopyRecord) { n.Differs = false }); err != nil && !errors.Is(err, fs.ErrNotExist) { // ignore a missing file, because a user may have deleted this copy of the mirror
		return err
	}
	return asTransient(x.propose(ctx, state.ReportCopySaved{Component: x.component, Node: x.cfg.Node, Base: me.Revision}))
}

// saveBeforeOverwrite snapshots a replica whose primary may have been reset to older data, and records that this primary may overwrite it.
func (x *mirror) saveBeforeOverwrite(ctx context.Context, own reconcile.MirrorCopy, offer MirrorOffer) error {
	if err := x.updateCopyRecord((*mirrorCopyRecord).forgetPartner); err != nil { // reading the disk replays its journal, of which DRBD learns nothing
		return err
	}
	if err := x.snapshotWithBackoff(ctx, own); err != nil {
		return err
	}
	x.emitEvent(api.EventReplica, x.component, "the mirror's primary has crashed or was reset to older data, so the replica on %s was saved before it is overwritten; "+
		"to see what a stray snapshot has and the service lacks: isonomia snapshots salvage SERVICE@NUMBER",
		x.cfg.Cluster.State().NodeName(x.cfg.Node))
	if err := x.updateCopyRecord(func(n *mirrorCopyRecord) { n.FormerSecret = offer.Secret }); !errors.Is(err, fs.ErrNotExist) { // a damaged copy has been set aside
		return err
	}
	return nil
}

// snapshotWithBackoff snapshots the services' data on this copy. After a failure, it refuses to try again for a while.
func (x *mirror) snapshotWithBackoff(ctx context.Context, own reconcile.MirrorCopy) error {
	if time.Now().Before(x.retryAfter) {
		return errors.New(cmp.Or(x.problem, "the node's old copy of the mirror has not been saved yet as a snapshot"))
	}
	if err := x.snapshotServiceData(ctx, own); err != nil {
		x.retryAfter = time.Now().Add(maxCloneOrRewindBackoff)
		return fmt.Errorf("the node's old copy of the mirror has not been saved yet as a snapshot: %w", err)
	}
	return nil
}

func (x *mirror) snapshotServiceData(ctx context.Context, own reconcile.MirrorCopy) error {
	own, err := x.observeAfterAttach(ctx, own)
	if err != nil || own.Disk == reconcile.DiskPartial { // a partly synchronised copy has no usable file system
		return err
	}
	if err := x.detachDisk(ctx); err != nil {
		return err
	}
	worth := OtherHistory
	if own.Ahead {
		worth = LostCommits
	}
	err = x.disk.Read(ctx, func(states string) error { return x.cfg.Mirror.KeepStrays(ctx, x.system, states, worth) })
	if errors.Is(err, drbd.ErrDamaged) {
		return x.keepDamagedImage(ctx)
	}
	return err
}

// keepDamagedImage moves aside the image of a copy that cannot be mounted, because xfs_repair may still recover files from it.
func (x *mirror) keepDamagedImage(ctx context.Context) error {
	path := filepath.Join(x.cfg.Mirror.DamagedDir(x.system), time.Now().UTC().Format("20060102-150405")+".img")
	if err := x.disk.SetAside(ctx, path); err != nil {
		return err
	}
	x.emitEvent(api.EventReplica, x.component, "the old copy of the mirror on %s cannot be mounted, and is kept there as %s until you run isonomia gc", x.cfg.Cluster.State().NodeName(x.cfg.Node), path)
	return nil
}
