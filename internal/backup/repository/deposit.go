package repository

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// depositMark begins the ID of the BackupRef that stands for a deposit among the users of a tree.
	depositMark       = "deposit:"
	parallelReadBacks = 2 // each has a pack in memory twice
)

// Deposit is a group of trees that the remote holds without a record. Only the writer knows of it.
type Deposit struct {
	Name  string
	Scope Scope
	Roots []snapshotstore.ID
}

// Deposit ends an Upload without a record. Its trees last for the grace time, and then as long as Options.Deposits returns them.
// It reads back the packs that it has written. Unless trust is 0, also all others of its trees that were not read back within that time.
func (u *Upload) Deposit(ctx context.Context, trust time.Duration) error {
	if err := u.settle(ctx, slices.Collect(maps.Keys(u.trees))); err != nil {
		return err
	}
	packs, err := u.packer.flush(ctx)
	if err != nil {
		return err
	}
	if trust > 0 {
		used := set[*pack]{}
		for _, t := range u.trees {
			maps.Copy(used, t.packs)
		}
		packs = slices.Collect(maps.Keys(used))
	}
	for d := range u.r.readBack.Range {
		if !u.view.listed.hasPack(d.(digest)) {
			u.r.readBack.Delete(d)
		}
	}
	return inParallel(ctx, parallelReadBacks, packs, func(ctx context.Context, _ int, p *pack) error {
		if at, verified := u.r.readBack.Load(p.digest); verified && u.r.opts.Now().Sub(at.(time.Time)).Abs() < trust {
			return nil
		}
		err := u.r.verifyPack(ctx, p)
		if err == nil {
			u.r.readBack.Store(p.digest, u.r.opts.Now())
		}
		return err
	})
}

func (r *Repository) deposits(ctx context.Context) ([]Deposit, error) {
	if r.opts.Deposits == nil {
		return nil, nil
	}
	return r.opts.Deposits(ctx)
}

func (all users) addDeposits(deposits []Deposit, now time.Time) {
	for _, d := range deposits {
		all.add(&BackupRef{ID: depositMark + d.Name, Time: now}, []Item{{Scope: d.Scope, Roots: d.Roots}})
	}
}

// splitBroken returns the broken backups, newest first, and the names of the broken deposits.
func splitBroken(broken set[BackupRef]) (backups []BackupRef, deposits []string) {
	for _, ref := range slices.SortedFunc(maps.Keys(broken), newestFirst) {
		if name, ok := strings.CutPrefix(ref.ID, depositMark); ok {
			deposits = append(deposits, name)
		} else {
			backups = append(backups, ref)
		}
	}
	return backups, deposits
}
