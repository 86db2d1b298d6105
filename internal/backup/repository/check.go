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

// maxSmallPacksSampled limits the requests that one check makes, because frequent backups leave thousands of small packs.
const maxSmallPacksSampled = 100

// CheckOptions configure Check.
type CheckOptions struct {
	// ReadBytes is roughly how many bytes of randomly chosen packs are downloaded and verified. A negative value means all packs.
	ReadBytes int64
	// Skip lists backups that are not checked.
	Skip []BackupRef
}

// CheckResult is what Check has found.
type CheckResult struct {
	Backups, Packs int
	Read           int64       // bytes of the packs that were downloaded and verified
	Problems       []error     // each names an object on the remote, or a scope
	Broken         []BackupRef // backups that cannot be restored in full, newest first
	BrokenDeposits []string    // names of the deposits that cannot be restored in full
}

// Check reads all backup records, indexes and tree nodes, and verifies that every chunk is in a pack. It marks damaged packs, so that the next backup
// uploads their data again. Damage is part of the result; an error means that the check could not finish.
func (r *Repository) Check(ctx context.Context, opts CheckOptions) (CheckResult, error) {
	refs, err := r.Backups(ctx) // listed before the view is refreshed, so that the view includes their packs
	if err != nil {
		return CheckResult{}, err
	}
	refs = withoutBackups(refs, opts.Skip)
	deposits, err := r.currentDeposits(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	r.view.Store(nil)
	v, err := r.refresh(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	result := CheckResult{Backups: len(refs), Packs: len(v.listed.packs)}
	problems := maps.Clone(v.unreadable) // by object name, so each object is reported once
	maps.DeleteFunc(problems, func(_ string, err error) bool { return !isUnreadable(err) || errors.Is(err, remote.ErrNotFound) })
	for _, p := range v.samplePacks(opts.ReadBytes) {
		if err := r.verifyPack(ctx, p); isDamagedOrMissing(err) {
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

// samplePacks picks about budget bytes of random packs, among those that new backups may use.
func (v *remoteView) samplePacks(budget int64) (chosen []*pack) {
	packs := slices.Collect(maps.Values(v.packs))
	var size, small int64
	for _, i := range mathrand.Perm(len(packs)) {
		p := packs[i]
		isSmall := p.size < smallPackBytes
		spent := budget >= 0 && (size >= budget || isSmall && small == maxSmallPacksSampled)
		if spent || v.condition(p) != packUsable {
			continue
		}
		if chosen, size = append(chosen, p), size+int64(p.size); isSmall {
			small++
		}
	}
	return chosen
}

func (r *Repository) verifyPack(ctx context.Context, p *pack) error {
	data, err := getVerified(ctx, r.remote, p.name())
	if err == nil {
		_, err = r.keys.open(packEnvelope, data)
	}
	if isDamagedOrMissing(err) {
		r.suspects.Store(p.digest, true)
	}
	return withObjectName(p.name(), err)
}

// checkBackups returns the broken backups, and adds the causes to problems.
func (r *Repository) checkBackups(ctx context.Context, v *remoteView, refs []BackupRef, deposits []Deposit, problems map[string]error) (set[BackupRef], error) {
	if err := v.checkComplete(); err != nil {
		return nil, err
	}
	all, unreadable, err := r.readBackupRoots(ctx, refs)
	if err != nil {
		return nil, err
	}
	all.addDeposits(deposits, r.opts.Now())
	broken := set[BackupRef]{}
	for ref, err := range unreadable {
		if !errors.Is(err, remote.ErrNotFound) { // a missing record means that the backup was pruned meanwhile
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
			if p, _ := v.bestCopy(scope, k); p != nil {
				problems[p.name()] = err
			} else {
				problems[string(scope)] = fmt.Errorf("part of the backup of %q is missing from the remote (a pack file is missing): %w", scope, err)
			}
		}
	}
	return broken, nil
}
