package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file saves what a copy has before the copy is deleted or overwritten.

// salvage deletes a copy that may have writes of its own, once they are saved.
func (x *mirror) salvage(ctx context.Context, own reconcile.MirrorCopy) error {
	if err := x.save(ctx, own); err != nil {
		return err
	}
	return x.remove(ctx)
}

// saveDiffering lets the primary overwrite a replica in which a comparison has found other data. The comparison cannot tell which
// copy is right. The blocks stay, so that the repair sends only what differs.
func (x *mirror) saveDiffering(ctx context.Context, me state.Replica) error {
	if x.statusOf(x.system).Exists {
		err := x.note(func(n *notes) {
			n.Differs = true
			n.forgetPartner()
		})
		if err != nil {
			return err
		}
		own, err := x.look()
		if err != nil {
			return err
		}
		if err := x.save(ctx, own); err != nil {
			return err
		}
	}
	if err := x.note(func(n *notes) { n.Differs = false }); err != nil && !errors.Is(err, fs.ErrNotExist) { // a person may have deleted the copy
		return err
	}
	return asTransient(x.propose(ctx, state.ReportCopySaved{Component: x.component, Node: x.cfg.Node, Base: me.Revision}))
}

// save is saveStates with a pause after each failure.
func (x *mirror) save(ctx context.Context, own reconcile.MirrorCopy) error {
	if time.Now().Before(x.retryAfter) {
		return errors.New(cmp.Or(x.problem, "the node's old copy of the mirror has not been saved yet as a snapshot"))
	}
	if err := x.saveStates(ctx, own); err != nil {
		x.retryAfter = time.Now().Add(copyPause)
		return fmt.Errorf("the node's old copy of the mirror has not been saved yet as a snapshot: %w", err)
	}
	return nil
}

func (x *mirror) saveStates(ctx context.Context, own reconcile.MirrorCopy) error {
	own, err := x.examine(ctx, own)
	if err != nil || own.Disk == reconcile.DiskPartial { // that has no file system
		return err
	}
	if err := x.down(ctx); err != nil {
		return err
	}
	worth := OtherHistory
	if own.Ahead {
		worth = LostCommits
	}
	err = x.disk.Read(ctx, func(states string) error { return x.cfg.Mirror.KeepStrays(ctx, x.system, states, worth) })
	if errors.Is(err, drbd.ErrDamaged) {
		return x.setAside(ctx)
	}
	return err
}

// setAside keeps the image of a copy that does not mount, because xfs_repair may still get files out of it.
func (x *mirror) setAside(ctx context.Context) error {
	path := filepath.Join(x.cfg.Mirror.DamagedDir(x.system), time.Now().UTC().Format("20060102-150405")+".img")
	if err := x.disk.SetAside(ctx, path); err != nil {
		return err
	}
	x.emit(api.EventReplica, x.component, "the old copy of the mirror on %s cannot be mounted, and is kept there as %s until you run isonomia gc", x.cfg.Cluster.State().NodeName(x.cfg.Node), path)
	return nil
}
