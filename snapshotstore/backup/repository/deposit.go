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
	// depositIDPrefix starts the ID of a placeholder BackupRef, which protects a deposit (trees kept outside any backup) from pruning.
	depositIDPrefix       = "deposit:"
	parallelReadBacks     = 2    // how many uploaded pack files are verified at once; low, because each is held in memory twice
	objectsPerListRequest = 1000 // objects that S3 lists with one request
)

// Deposit is a group of file trees, such as a snapshot, that the remote keeps independently of any backup.
type Deposit struct {
	Name  string
	Scope Scope
	Roots []snapshotstore.ID
	Meta  []byte // the caller's opaque metadata, stored in the cluster's list of deposits on the remote (the inventory)
}

// Deposit finishes an Upload without writing a backup record. Its trees are kept for the grace period, and then for as long as Options.Deposits
// returns them. It reads back the packs that it wrote. Unless trust is 0, it also reads back the trees' other packs if they were not verified within
// that time, and checks that the rest still exist, by a listing or one by one, whichever takes fewer requests.
func (u *Upload) Deposit(ctx context.Context, trust time.Duration) error {
	relist := trust > 0 && len(u.usedPacks())*objectsPerListRequest > u.view.listed.objects
	if relist {
		u.r.opts.Forget()
	}
	if err := u.ensureTreesStored(ctx, slices.Collect(maps.Keys(u.trees))); err != nil {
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
			return u.r.checkPackExists(ctx, p)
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

// checkPackExists checks with one tiny read that a pack exists and has the expected size.
func (r *Repository) checkPackExists(ctx context.Context, p *pack) error {
	end, err := r.remote.Get(ctx, p.objectName(), int64(p.size-1), 2)
	if err == nil && len(end) != 1 {
		err = fmt.Errorf("%w: this file on the remote no longer has the size that it had when it was uploaded", ErrDamaged)
	}
	if isDamagedOrMissing(err) {
		r.suspects.Store(p.digest, true)
	}
	return withObjectName(p.objectName(), err)
}

func (r *Repository) treesKeptOutsideBackups(ctx context.Context) ([]Deposit, error) {
	if r.opts.Deposits == nil {
		return nil, nil
	}
	return r.opts.Deposits(ctx)
}

func (all backupsByRoot) addDepositedTrees(deposits []Deposit, now time.Time) {
	for _, d := range deposits {
		all.add(&BackupRef{ID: depositIDPrefix + d.Name, Time: now}, []Item{{Scope: d.Scope, Roots: d.Roots}})
	}
}

// splitBrokenBackupsAndDeposits separates the broken entries into real backups, newest first, and the names of deposits (trees kept outside any backup).
func splitBrokenBackupsAndDeposits(broken set[BackupRef]) (backups []BackupRef, deposits []string) {
	for _, ref := range slices.SortedFunc(maps.Keys(broken), compareNewestFirst) {
		if name, ok := strings.CutPrefix(ref.ID, depositIDPrefix); ok {
			deposits = append(deposits, name)
		} else {
			backups = append(backups, ref)
		}
	}
	return backups, deposits
}

// Presence says how much of a group of file trees exists on a remote.
type Presence int

// A group of file trees is absent from the remote, partly there, or complete.
const (
	Absent Presence = iota // not even the root of the first tree exists
	Partial
	Whole
)

// Find returns how much of each named group of trees the remote has. It reads the tree nodes, but assumes that listed chunk packs are intact.
func (r *Repository) Find(ctx context.Context, groups []Deposit) (map[string]Presence, error) {
	found := map[string]Presence{}
	if len(groups) == 0 {
		return found, nil
	}
	v, err := r.refreshRemoteView(ctx)
	if err != nil {
		return nil, err
	}
	broken, err := r.checkBackups(ctx, v, nil, groups, map[string]error{})
	if err != nil {
		return nil, err
	}
	_, names := splitBrokenBackupsAndDeposits(broken)
	for _, g := range groups {
		if !slices.Contains(names, g.Name) {
			found[g.Name] = Whole
		} else if len(v.findObjectCopies(g.Scope, objectKey{nodeKind, g.Roots[0]})) > 0 {
			found[g.Name] = Partial
		}
	}
	return found, nil
}
