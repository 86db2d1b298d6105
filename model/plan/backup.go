package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// BackedUp returns the sorted components that belong in a backup on a remote. An undeployed service has no policy any
// more, which may have said offsite = false. So its data stay in the backups that have them, and enter no others,
// unless they came from a backup.
func BackedUp(s *state.State, remote string) []string {
	components := map[string]bool{}
	for _, snap := range s.Snapshots.Refs("") {
		components[snap.CustodyKey()] = true
	}
	for component := range s.Custody.Refs("") {
		components[component] = true
	}
	for component := range OffsiteCopies(s, remote) {
		if s.PolicyOf(component).Managed { // its node may be gone with all other records
			components[component] = true
		}
	}
	return slices.DeleteFunc(state.SortedKeys(components), func(component string) bool { return !goesTo(s, remote, component) })
}

func goesTo(s *state.State, remote, component string) bool {
	p := s.PolicyOf(component)
	return !p.NotOffsite && (p.Managed || s.Offsite.Has(state.OffsiteKey(remote, component)) || s.Custody.At(component).IsRecovered())
}

// BackupSnapshots returns those of a component's snapshots that a backup holds, the newest first: the newest, the
// newest that is neither bad nor imported, and the newest verified one. Mostly these are one or two.
func BackupSnapshots(snaps []state.Snapshot) (chosen []state.Snapshot) {
	snaps = slices.DeleteFunc(slices.Clone(snaps), func(x state.Snapshot) bool { return !x.Kind().GoesOffsite() })
	slices.SortStableFunc(snaps, func(a, b state.Snapshot) int { return cmp.Compare(b.Generation, a.Generation) })
	own := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return !x.Bad() && x.Kind().ServesTakeOver() })
	verified := slices.IndexFunc(snaps, isVerified)
	for i, snap := range snaps {
		if i == 0 || i == own || i == verified {
			chosen = append(chosen, snap)
		}
	}
	return chosen
}

func isVerified(snap state.Snapshot) bool { return !snap.Proven.IsZero() }

// CopyOf describes a result of BackupSnapshots, without the time of its upload.
func CopyOf(snaps []state.Snapshot) (c state.OffsiteCopy) {
	if len(snaps) > 0 {
		c = state.OffsiteCopy{Generation: snaps[0].Generation, ID: snaps[0].ID, Taken: snaps[0].At}
	}
	if i := slices.IndexFunc(snaps, isVerified); i >= 0 {
		c.Verified = snaps[i].Generation
	}
	return c
}

// UsableCopy returns a component's newest copy on a remote that is not known to be bad; its ID is "" if there is none.
// bad is the generation of a newer one that is, or 0. The copy of a carried state is that of its carrier.
func UsableCopy(s *state.State, remote, component string) (usable state.OffsiteCopy, bad uint64) {
	component = BackedUpIn(s, component)
	have, r := s.Offsite.At(state.OffsiteKey(remote, component)), s.Remotes.At(remote)
	if have.ID == OwedCopy {
		return usable, 0
	}
	newest, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.ID == have.ID && x.Generation == have.Generation })
	if !newest.Bad() {
		return have, 0
	}
	// A complete backup that was made after the verdict has the next best snapshot: see BackupSnapshots.
	replaced := r.Last.At.After(newest.Verification.At) && r.Tasks[state.TaskBackup].Failure.Cause != state.CauseSource
	older, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool {
		return !x.Bad() && x.Generation < have.Generation && (x.Generation == have.Verified || replaced && x.Kind().ServesTakeOver())
	})
	return CopyOf([]state.Snapshot{older}), have.Generation
}

// SameSnapshot reports whether two copies have the same newest snapshot.
func SameSnapshot(a, b state.OffsiteCopy) bool {
	return a.Generation == b.Generation && a.ID == b.ID && a.Taken.Equal(b.Taken)
}

// BackupPackages returns the packages that a backup holds, each with the service that cannot be recovered without it.
// That is "" for those of the previous deployment, and for those of the history that the previous backup had.
func BackupPackages(s *state.State, previous []string) map[string]string {
	packages, had := map[string]string{}, map[string]bool{}
	for _, tree := range previous {
		had[tree] = true
	}
	for _, in := range s.Intents.Refs("") {
		for _, tree := range in.Packages {
			if had[tree] || isRecent(s, in) {
				packages[tree] = ""
			}
		}
	}
	for _, r := range s.Instances.Refs("") {
		for _, tree := range r.Spec.Packages() {
			if !r.Obsolete {
				packages[tree] = r.System + "/" + r.Service
			}
		}
	}
	delete(packages, "")
	return packages
}

// SetupDigest changes with all but new snapshots that a recovery should not miss.
func SetupDigest(s *state.State) string {
	h := sha256.New()
	fmt.Fprintln(h, KeyHolders(s.Cluster), len(s.Cluster.Recovery.Signer))
	for name, sys := range s.Systems.Refs("") {
		fmt.Fprintln(h, name, sys.Generation, sys.Settled)
		newest, _ := s.Intent(name, sys.Intent)
		h.Write(newest.Source.Project) // it can change without a generation
	}
	for key, secret := range s.Secrets.Refs("") {
		fmt.Fprintln(h, key, secret.Newest().Number, secret.Newest().At.UnixNano())
	}
	for id := range s.People.Refs("") {
		fmt.Fprintln(h, id)
	}
	for host, c := range s.Certificates.Refs("") {
		fmt.Fprintln(h, host, c.Issued.Serial)
	}
	if revision := s.Cluster.Issuers.Settings.Revision; revision != 0 {
		fmt.Fprintln(h, revision)
	}
	for name := range s.Receivers.Refs("") {
		fmt.Fprintln(h, name)
	}
	for name, r := range s.Remotes.Refs("") {
		fmt.Fprintln(h, name, r.Revision)
	}
	for key, snap := range s.Snapshots.Refs("") {
		if snap.Bad() {
			fmt.Fprintln(h, key)
		}
	}
	return fmt.Sprintf("%.16x", h.Sum(nil))
}

// Managers returns a name that changes when a manager is removed.
func Managers(c state.Cluster) string { return fmt.Sprintf("%.16x", sha256.Sum256(c.CA)) }

// KeyHolders returns a name that changes when a manager or a recovery key is to open no further backups.
func KeyHolders(c state.Cluster) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, Managers(c), c.Recovery.Recipient, c.Recovery.Replaced.Recipient)))
}
