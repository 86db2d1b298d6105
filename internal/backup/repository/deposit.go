package repository

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// depositMark begins the ID of the BackupRef that stands for a deposit among the users of a tree.
	depositMark       = "deposit:"
	parallelReadBacks = 2    // each has a pack in memory twice
	listingPage       = 1000 // objects that S3 lists with one request
)

// Deposit is a group of trees that the remote holds outside of any backup.
type Deposit struct {
	Name  string
	Scope Scope
	Roots []snapshotstore.ID
	Meta  []byte // the caller's, for the inventory
}

// Deposit ends an Upload without a record. Its trees last for the grace time, and then as long as Options.Deposits returns them.
// It reads back the packs that it has written. Unless trust is 0, also all others of its trees that were not read back within that
// time; of the rest it makes sure that they are still there, by a listing or one by one, whichever takes fewer requests.
func (u *Upload) Deposit(ctx context.Context, trust time.Duration) error {
	relist := trust > 0 && len(u.usedPacks())*listingPage > u.view.listed.objects
	if relist {
		u.r.opts.Forget()
	}
	if err := u.settle(ctx, slices.Collect(maps.Keys(u.trees))); err != nil {
		return err
	}
	packs, err := u.packer.flush(ctx)
	if err != nil {
		return err
	}
	if trust > 0 {
		packs = u.usedPacks()
	}
	for d := range u.r.readBack.Range {
		if !u.view.listed.hasPack(d.(digest)) {
			u.r.readBack.Delete(d)
		}
	}
	return inParallel(ctx, parallelReadBacks, packs, func(ctx context.Context, _ int, p *pack) error {
		at, verified := u.r.readBack.Load(p.digest)
		switch trusted := verified && u.r.opts.Now().Sub(at.(time.Time)).Abs() < trust; {
		case trusted && relist:
			return nil
		case trusted:
			return u.r.probePack(ctx, p)
		}
		err := u.r.verifyPack(ctx, p)
		if err == nil {
			u.r.readBack.Store(p.digest, u.r.opts.Now())
		}
		return err
	})
}

func (u *Upload) usedPacks() []*pack {
	used := set[*pack]{}
	for _, t := range u.trees {
		maps.Copy(used, t.packs)
	}
	return slices.Collect(maps.Keys(used))
}

// probePack finds what a listing would: that a pack is missing, or has another size.
func (r *Repository) probePack(ctx context.Context, p *pack) error {
	end, err := r.remote.Get(ctx, p.name(), int64(p.size-1), 2)
	if err == nil && len(end) != 1 {
		err = fmt.Errorf("%w: this file on the remote no longer has the size that it had when it was uploaded", ErrDamaged)
	}
	if isLost(err) {
		r.suspects.Store(p.digest, true)
	}
	return naming(p.name(), err)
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

// Presence says how much a remote has of some trees.
type Presence int

// Values of Presence.
const (
	Absent Presence = iota // it does not even know of the first root
	Partial
	Whole
)

// Find returns the presence of each group of trees, by its name. It reads their nodes, and takes listed packs of chunks for sound.
func (r *Repository) Find(ctx context.Context, groups []Deposit) (map[string]Presence, error) {
	found := map[string]Presence{}
	if len(groups) == 0 {
		return found, nil
	}
	v, err := r.refresh(ctx)
	if err != nil {
		return nil, err
	}
	broken, err := r.checkBackups(ctx, v, nil, groups, map[string]error{})
	if err != nil {
		return nil, err
	}
	_, names := splitBroken(broken)
	for _, g := range groups {
		if !slices.Contains(names, g.Name) {
			found[g.Name] = Whole
		} else if len(v.copies(g.Scope, key{nodeKind, g.Roots[0]})) > 0 {
			found[g.Name] = Partial
		}
	}
	return found, nil
}
