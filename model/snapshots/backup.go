package snapshots

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// BackedUp returns the sorted components (services' data) that belong in a backup on a remote. That includes undeployed data. Deleted data
// stays on the remotes that have it for as long as the cluster keeps its snapshots.
func BackedUp(s *state.State, remote string) []string {
	components := map[string]bool{}
	for _, snap := range s.Snapshots.Refs("") {
		components[snap.CustodyKey()] = true
	}
	for component := range s.Custody.Refs("") {
		components[component] = true
	}
	for component := range OffsiteCopies(s, remote) {
		if s.PolicyOf(component).Managed { // The data's node may be gone, and with it every other record of the data.
			components[component] = true
		}
	}
	return slices.DeleteFunc(state.SortedKeys(components), func(component string) bool { return !isBackedUpToRemote(s, remote, component) })
}

func isBackedUpToRemote(s *state.State, remote, component string) bool {
	p := s.PolicyOf(component)
	held, exists := s.Custody.Get(component)
	system, _, _ := state.SplitCustodyKey(component)
	return !p.NotOffsite && !s.Previews.At(system).IsTemporary() && (p.Managed || p.Former && exists || held.IsRecovered() || s.Offsite.Has(state.OffsiteKey(remote, component)))
}

// BackupSnapshots selects the snapshots of one component for a backup, newest first: the newest, the newest that is neither bad nor imported, and the
// newest verified one. Usually these are only one or two different snapshots.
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

// CopyOf returns the record that State keeps of a component's snapshots on a backup remote, given a result of BackupSnapshots. The upload time is not
// set.
func CopyOf(snaps []state.Snapshot) (c state.OffsiteCopy) {
	if len(snaps) > 0 {
		c = state.OffsiteCopy{Generation: snaps[0].Generation, ID: snaps[0].ID, Taken: snaps[0].At}
	}
	if i := slices.IndexFunc(snaps, isVerified); i >= 0 {
		c.Verified = snaps[i].Generation
	}
	return c
}

// UsableCopy returns a component's newest copy on a backup remote that is not known to be bad. Its ID is empty if there is none. bad is the number of
// a newer, bad snapshot, or 0. For a database that is backed up with its server, the server's copy counts.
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
	// A complete backup that was made after the newest snapshot failed its verification also has the next best snapshot: see BackupSnapshots.
	replaced := r.Last.At.After(newest.Verification.At) && r.Tasks[state.TaskBackup].Failure.Cause != state.CauseSource
	older, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool {
		return !x.Bad() && x.Generation < have.Generation && (x.Generation == have.Verified || replaced && x.Kind().ServesTakeOver())
	})
	return CopyOf([]state.Snapshot{older}), have.Generation
}

// SameSnapshot reports whether two offsite copies have the same newest snapshot.
func SameSnapshot(a, b state.OffsiteCopy) bool {
	return a.Generation == b.Generation && a.ID == b.ID && a.Taken.Equal(b.Taken)
}

// BackupPackages returns the packages that go into a backup, each with the service that needs it to be recovered. The service is empty for packages
// that only a rollback needs: those of the previous deployment.
func BackupPackages(s *state.State) map[string]string {
	packages := map[string]string{}
	for _, in := range s.Intents.Refs("") {
		for _, tree := range in.Packages {
			if isCurrentOrRollbackTarget(s, in) && !s.Previews.At(in.System).IsTemporary() {
				packages[tree] = ""
			}
		}
	}
	for _, r := range s.Instances.Refs("") {
		for _, tree := range r.Spec.Packages() {
			if !r.Obsolete && !s.Previews.At(r.System).IsTemporary() {
				packages[tree] = r.System + "/" + r.Service
			}
		}
	}
	delete(packages, "")
	return packages
}

// SetupDigest hashes everything that a recovery needs except new snapshots: deployments, secrets, logins and so on. A new hash triggers a backup.
func SetupDigest(s *state.State) string {
	h := sha256.New()
	fmt.Fprintln(h, KeyHolders(s.Cluster), len(s.Cluster.Recovery.Signer))
	for name, sys := range s.Systems.Refs("") {
		fmt.Fprintln(h, name, sys.Generation, sys.Settled)
		newest, _ := s.Intent(name, sys.Intent)
		h.Write(newest.Source.Project) // the project file can change without a new generation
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

// Managers returns a fingerprint of the cluster's CA, which changes whenever a manager is removed.
func Managers(c state.Cluster) string { return fmt.Sprintf("%.16x", sha256.Sum256(c.CA)) }

// KeyHolders returns a fingerprint that changes when a manager or a recovery key must lose access to future backups.
func KeyHolders(c state.Cluster) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, Managers(c), c.Recovery.Recipient, c.Recovery.Replaced.Recipient)))
}

// PassedOver explains why the snapshot best, chosen from a backup, is not the newest one or has failed its verification. held has the backup's
// snapshots. old is the backup's State, which also lists the snapshots that were unreadable when the backup was made.
func PassedOver(old *state.State, held []state.Snapshot, best state.Snapshot) (reasons []string) {
	told := best.Generation
	for _, x := range held {
		if x.CustodyKey() == best.CustodyKey() && x.Bad() && x.Generation >= best.Generation {
			reasons = append(reasons, fmt.Sprintf("snapshot %d failed its verification: %s", x.Generation, x.Verification.Reason))
			told = max(told, x.Generation)
		}
	}
	if usable := UsableSnapshots(held, best.CustodyKey()); len(usable) > 0 && usable[len(usable)-1].Generation > best.Generation {
		best = usable[len(usable)-1]
		told = max(told, best.Generation)
		reasons = append(reasons, fmt.Sprintf("this older snapshot is restored because the newer snapshot %d was not taken at the same moment as the snapshots of the other volumes and databases", best.Generation))
	}
	isMissing := func(x state.Snapshot) bool { return x.Generation > told || x.Generation > best.Generation && !x.Bad() }
	if x, ok := old.NewestOwn(best.CustodyKey(), isMissing); ok {
		reasons = append(reasons, fmt.Sprintf("this older snapshot is restored because the backup lacks the newer snapshot %d, taken at %s, which was damaged or unreachable when the backup was made", x.Generation, x.At.UTC().Format(time.RFC3339)))
	}
	return reasons
}

// UsableSnapshots returns the snapshots from which a component may be restored automatically, the best one last. Bad snapshots count only if all are
// bad. Stray snapshots, and imports that were never restored, do not count.
func UsableSnapshots(snaps []state.Snapshot, component string) (usable []state.Snapshot) {
	for _, x := range snaps {
		if x.CustodyKey() == component && x.Kind().ServesTakeOver() {
			usable = append(usable, x)
		}
	}
	slices.SortFunc(usable, func(a, b state.Snapshot) int { return cmp.Compare(a.Generation, b.Generation) })
	if good := slices.DeleteFunc(slices.Clone(usable), state.Snapshot.Bad); len(good) > 0 {
		return good
	}
	return usable
}

// maxReusedClusterStateAge is how long new backups may reuse the cluster State that an earlier backup saved.
const maxReusedClusterStateAge = time.Hour

// MayBeMinor reports whether a backup of snaps may reuse the cluster State that an earlier backup stored at the time saved. The caller must also
// check that WithoutChains shows no difference.
func MayBeMinor(r state.Remote, snaps []state.Snapshot, saved, now time.Time) bool {
	sound := r.Damage.Cause == "" && r.Tasks[state.TaskBackup].Failure.Cause == ""
	return sound && slices.ContainsFunc(snaps, state.Snapshot.IsChain) && !hasElapsed(maxReusedClusterStateAge, saved, now)
}

// WithoutChains returns s without the fields that change when PostgreSQL's write-ahead log (WAL) is archived and backed up. Recoveries and drills do
// not need them, because they read the snapshots from the backup's record. Use the result only for comparisons.
func WithoutChains(s *state.State) *state.State {
	rest := *s
	rest.Index, rest.Counters, rest.Offsite = 0, state.Table[int]{}, state.Table[state.OffsiteCopy]{}
	for key, snap := range s.Snapshots.Refs("") {
		if snap.IsChain() && !snap.Bad() {
			rest.Snapshots = rest.Snapshots.Delete(key)
		}
	}
	for name, r := range s.Remotes.Refs("") {
		rest.Remotes = rest.Remotes.Set(name, state.Remote{RemoteConfig: r.RemoteConfig})
	}
	return &rest
}
