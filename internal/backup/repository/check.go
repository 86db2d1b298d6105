package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
)

// maxSmallSampled bounds the requests of a sample: frequent backups leave thousands of small packs.
const maxSmallSampled = 100

// CheckOptions configure Check.
type CheckOptions struct {
	// ReadBytes is about how many bytes of randomly chosen packs are downloaded and verified; negative for all.
	ReadBytes int64
	// Skip are backups that are not looked at.
	Skip []BackupRef
}

// CheckResult is what Check has found.
type CheckResult struct {
	Backups, Packs int
	Read           int64       // bytes of the packs that were verified whole
	Problems       []error     // each names an object on the remote, or a scope
	Broken         []BackupRef // backups that cannot be restored in full, newest first
	BrokenDeposits []string    // their names
}

// Check reads all records, indexes and nodes, and finds out whether every chunk is in a pack. It marks the packs that it
// finds damaged, so that the next backup replaces what it needs of them. An error means that it could not finish.
func (r *Repository) Check(ctx context.Context, opts CheckOptions) (CheckResult, error) {
	refs, err := r.Backups(ctx) // before the view, which then has their packs
	if err != nil {
		return CheckResult{}, err
	}
	refs = without(refs, opts.Skip)
	deposits, err := r.deposits(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	r.view.Store(nil)
	v, err := r.refresh(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	result := CheckResult{Backups: len(refs), Packs: len(v.listed.packs)}
	problems := maps.Clone(v.unreadable) // one for each name
	maps.DeleteFunc(problems, func(_ string, err error) bool { return !isUnreadable(err) || errors.Is(err, remote.ErrNotFound) })
	for _, p := range v.sample(opts.ReadBytes) {
		if err := r.verifyPack(ctx, p); isLost(err) {
			problems[p.name()] = err
		} else if err != nil {
			return CheckResult{}, err
		}
		result.Read += int64(p.size)
	}
	if v, err = r.refresh(ctx); err != nil {
		return CheckResult{}, err
	}
	broken, err := r.checkBackups(ctx, v, refs, deposits, problems)
	if err != nil {
		return CheckResult{}, err
	}
	result.Broken, result.BrokenDeposits = splitBroken(broken)
	r.markSuspects(ctx, v.listed)
	for _, name := range slices.Sorted(maps.Keys(problems)) {
		result.Problems = append(result.Problems, problems[name])
	}
	return result, nil
}

// sample chooses among the packs that new backups may use.
func (v *view) sample(budget int64) (chosen []*pack) {
	packs := slices.Collect(maps.Values(v.packs))
	var size, small int64
	for _, i := range mathrand.Perm(len(packs)) {
		p := packs[i]
		isSmall := p.size < smallPack
		spent := budget >= 0 && (size >= budget || isSmall && small == maxSmallSampled)
		if spent || v.condition(p) != usable {
			continue
		}
		if chosen, size = append(chosen, p), size+int64(p.size); isSmall {
			small++
		}
	}
	return chosen
}

func (r *Repository) verifyPack(ctx context.Context, p *pack) error {
	data, err := getWhole(ctx, r.remote, p.name())
	if err == nil {
		_, err = r.keys.open(packEnvelope, data)
	}
	if isLost(err) {
		r.suspects.Store(p.digest, true)
	}
	return naming(p.name(), err)
}

// checkBackups returns the broken backups, and adds the causes to problems.
func (r *Repository) checkBackups(ctx context.Context, v *view, refs []BackupRef, deposits []Deposit, problems map[string]error) (set[BackupRef], error) {
	if err := v.incomplete(); err != nil {
		return nil, err
	}
	all, unreadable, err := r.readUsers(ctx, refs)
	if err != nil {
		return nil, err
	}
	all.addDeposits(deposits, r.opts.Now())
	broken := set[BackupRef]{}
	for ref, err := range unreadable {
		if !errors.Is(err, remote.ErrNotFound) { // else it was dropped meanwhile
			broken[ref], problems[ref.name()] = true, err
		}
	}
	for scope, roots := range all {
		u, err := r.findUsage(ctx, v, scope, roots)
		if err != nil {
			return nil, err
		}
		maps.Copy(broken, u.broken)
		for k, err := range u.lost {
			if p, _ := v.best(scope, k); p != nil {
				problems[p.name()] = err
			} else {
				problems[string(scope)] = fmt.Errorf("part of the backup of %q is missing from the remote (a pack file is missing): %w", scope, err)
			}
		}
	}
	return broken, nil
}
