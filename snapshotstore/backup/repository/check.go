package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// maxSmallPacksSampled limits the requests that one check makes, because frequent backups leave thousands of small packs.
const maxSmallPacksSampled = 100

// CheckOptions configure Repository.Check, which verifies the backups on a remote.
type CheckOptions struct {
	// ReadBytes is roughly how many bytes of randomly chosen packs are downloaded and verified. A negative value means all packs.
	ReadBytes int64
	// Skip lists backups that are not checked.
	Skip []BackupRef
}

// CheckResult lists what Check verified in the repository, and the damage that it found.
type CheckResult struct {
	Backups, Packs int
	Read           int64       // bytes of the packs that were downloaded and verified
	Problems       []error     // the damage found; each error names an object on the remote, or a scope
	Broken         []BackupRef // backups that cannot be restored in full, newest first
	BrokenDeposits []string    // names of the deposits (trees kept outside any backup) that cannot be restored in full
}

// Check reads all backup records, indexes and tree nodes, and verifies that every chunk is in a pack. It marks damaged packs, so that the next backup
// uploads their data again. Damage is part of the result; an error means that the check could not finish.
func (r *Repository) Check(ctx context.Context, opts CheckOptions) (CheckResult, error) {
	refs, err := r.Backups(ctx) // list the backups before refreshing the view of the remote, so that the view includes all their pack files
	if err != nil {
		return CheckResult{}, err
	}
	refs = withoutBackups(refs, opts.Skip)
	deposits, err := r.treesKeptOutsideBackups(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	r.view.Store(nil)
	v, err := r.refreshRemoteView(ctx)
	if err != nil {
		return CheckResult{}, err
	}
	result := CheckResult{Backups: len(refs), Packs: len(v.listed.packs)}
	problems := maps.Clone(v.unreadable) // problems are keyed by object name, so that each object is reported once
	maps.DeleteFunc(problems, func(_ string, err error) bool {
		return !isPermanentObjectError(err) || errors.Is(err, remote.ErrNotFound)
	})
	for _, p := range v.pickRandomPacksToVerify(opts.ReadBytes) {
		if err := r.verifyPack(ctx, p); isDamagedOrMissing(err) {
			problems[p.objectName()] = err
		} else if err != nil {
			return CheckResult{}, err
		}
		result.Read += int64(p.size)
	}
	if v, err = r.refreshRemoteView(ctx); err != nil {
		return CheckResult{}, err
	}
	broken, err := r.checkBackups(ctx, v, refs, deposits, problems)
	if err != nil {
		return CheckResult{}, err
	}
	result.Broken, result.BrokenDeposits = splitBrokenBackupsAndDeposits(broken)
	r.markFailedPacksAsDamaged(ctx, v.listed)
	for _, name := range slices.Sorted(maps.Keys(problems)) {
		result.Problems = append(result.Problems, problems[name])
	}
	return result, nil
}

// pickRandomPacksToVerify picks about budget bytes of random packs, among those that new backups may use.
func (v *remoteView) pickRandomPacksToVerify(budget int64) (chosen []*pack) {
	packs := slices.Collect(maps.Values(v.packs))
	var size, small int64
	for _, i := range mathrand.Perm(len(packs)) {
		p := packs[i]
		isSmall := p.size < packMergeThresholdBytes
		spent := budget >= 0 && (size >= budget || isSmall && small == maxSmallPacksSampled)
		if spent || v.healthOfPack(p) != packUsable {
			continue
		}
		if chosen, size = append(chosen, p), size+int64(p.size); isSmall {
			small++
		}
	}
	return chosen
}

func (r *Repository) verifyPack(ctx context.Context, p *pack) error {
	data, err := downloadAndVerifyHash(ctx, r.remote, p.objectName())
	if err == nil {
		_, err = r.keys.decryptObject(encryptedPackKind, data)
	}
	if isDamagedOrMissing(err) {
		r.suspects.Store(p.digest, true)
	}
	return withObjectName(p.objectName(), err)
}

// checkBackups returns the broken backups, and adds the causes to problems.
func (r *Repository) checkBackups(ctx context.Context, v *remoteView, refs []BackupRef, deposits []Deposit, problems map[string]error) (set[BackupRef], error) {
	if err := v.checkFullyLoaded(); err != nil {
		return nil, err
	}
	all, unreadable, err := r.readBackupRoots(ctx, refs)
	if err != nil {
		return nil, err
	}
	all.addDepositedTrees(deposits, r.opts.Now())
	broken := set[BackupRef]{}
	for ref, err := range unreadable {
		if !errors.Is(err, remote.ErrNotFound) { // a missing record means that the backup was pruned meanwhile
			broken[ref], problems[ref.objectName()] = true, err
		}
	}
	for scope, roots := range all {
		u, err := r.findLiveObjects(ctx, v, scope, roots)
		if err != nil {
			return nil, err
		}
		maps.Copy(broken, u.broken)
		for k, err := range u.lost {
			if p, _ := v.packWithBestCopy(scope, k); p != nil {
				problems[p.objectName()] = err
			} else {
				problems[string(scope)] = fmt.Errorf("part of the backup of %q is missing from the remote (a pack file is missing): %w", scope, err)
			}
		}
	}
	return broken, nil
}
