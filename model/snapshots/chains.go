package snapshots

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// ArchiveEvery is how often a PostgreSQL server's write-ahead log (WAL) is added to its chain (base backup plus WAL) while there are writes.
	ArchiveEvery = time.Minute
	// minAgeToReplaceBadWALChain is the minimum age at which a bad WAL chain is replaced, because a damaged server produces one bad chain after another.
	minAgeToReplaceBadWALChain = time.Hour
	// failingRemoteTimeout is how long new WAL waits for the remote that stores its chain. Starting a new chain elsewhere leaves a gap.
	failingRemoteTimeout = time.Hour
	// A snapshot that was made for one point-in-time restore is kept this long, and at most maxPointInTimeSnapshots of them are kept.
	pointInTimeSnapshotLifetime = 6 * time.Hour
	maxPointInTimeSnapshots     = 4
	maxTimeRangesInMessage      = 8
)

// Chains returns the newest snapshot of each WAL chain. snaps and the result belong to one component, and are ordered oldest first.
func Chains(snaps []state.Snapshot) (heads []state.Snapshot) {
	seen := map[string]bool{}
	for _, x := range slices.Backward(snaps) {
		if x.IsChain() && !seen[x.Archive.Chain] {
			seen[x.Archive.Chain], heads = true, append(heads, x)
		}
	}
	slices.Reverse(heads)
	return heads
}

// Superseded reports whether a snapshot is an intermediate step of a WAL chain, whose contents a later snapshot also has.
func Superseded(s *state.State, snap state.Snapshot) bool {
	return snap.Kind().Expiry() == state.ExpiresSuperseded && LastOfChain(s, snap, func(state.Snapshot) bool { return true }).Generation > snap.Generation
}

// LastOfChain returns the newest snapshot in the same WAL chain as snap for which such is true, or the zero value.
func LastOfChain(s *state.State, snap state.Snapshot, such func(state.Snapshot) bool) state.Snapshot {
	if !snap.IsChain() {
		return state.Snapshot{}
	}
	last, _ := s.NewestSnapshot(snap.CustodyKey(), func(x state.Snapshot) bool { return x.IsChain() && x.Archive.Chain == snap.Archive.Chain && such(x) })
	return last
}

// ChainVerdict returns the newest snapshot in snap's WAL chain that has passed or failed a verification.
func ChainVerdict(s *state.State, snap state.Snapshot) state.Snapshot {
	return LastOfChain(s, snap, func(x state.Snapshot) bool { return x.Bad() || isVerified(x) })
}

// OpenChain returns the snapshot to which a PostgreSQL server with data of the given lineage appends its WAL: the newest one on a live node, or else
// the newest one of all. ok is false if the lineage has no chain.
func OpenChain(s *state.State, component, lineage string) (head state.Snapshot, ok bool) {
	own := func(x state.Snapshot) bool { return x.IsChain() && x.Archive.Lineage == lineage }
	if head, ok = s.NewestSnapshot(component, func(x state.Snapshot) bool { return own(x) && state.HeldByOther(s, x, "") }); ok {
		return head, true
	}
	return s.NewestSnapshot(component, own)
}

// GrowsOnRemote reports whether a WAL chain is stored on a backup remote that still accepts more WAL for it.
func GrowsOnRemote(s *state.State, chain state.Snapshot) bool {
	return slices.ContainsFunc(HoldingRemotes(s, chain.CustodyKey()), func(r state.Remote) bool { return r.Name == chain.Remote })
}

// ChainStranded reports whether the remote of a WAL chain has been failing for so long that a new chain should start elsewhere.
func ChainStranded(failingSince, now time.Time) bool {
	return !failingSince.IsZero() && now.Sub(failingSince) > failingRemoteTimeout
}

// BaseBackupDue reports whether a PostgreSQL server should start a new WAL chain with a new base backup. head ends its current chain.
func BaseBackupDue(s *state.State, head state.Snapshot, now time.Time) bool {
	every := cmp.Or(s.Policy(head.System, head.Service).Every, BackupEvery)
	if ChainVerdict(s, head).Bad() {
		every = min(every, minAgeToReplaceBadWALChain)
	}
	return hasElapsed(every, head.Archive.From, now)
}

// StartedSince reports whether a server or one of its databases became active between two times.
func StartedSince(s *state.State, server state.Instance, since, now time.Time) bool {
	for r := range s.SystemRefs(server.System) {
		if (r.Key == server.Key || r.Carrier == server.CustodyKey()) && r.Phase == state.Active && r.At.After(since) && r.At.Before(now) {
			return true
		}
	}
	return false
}

// ArchivedWAL returns the last write-ahead log (WAL) segment that a node may delete from its local archive queue, or "" if it must keep all. A
// replica keeps the segments that would be lost with the primary's node.
func ArchivedWAL(s *state.State, component, lineage, node string) string {
	last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool {
		safe := x.Remote != "" || slices.Contains(x.Holders, node) || len(x.Holders) >= min(s.PolicyOf(component).Copies, 2)
		return x.IsChain() && x.Archive.Lineage == lineage && safe
	})
	return last.Archive.LastWAL
}

// ChainAt returns the snapshot from which to recover to the time at. It prefers one that is not bad, then the latest base backup, then the longest
// chain. After a failover, only that chain has the history with which the server continued.
func ChainAt(snaps []state.Snapshot, at time.Time) (state.Snapshot, bool) {
	covering := slices.DeleteFunc(slices.Clone(snaps), func(x state.Snapshot) bool { return !x.Archive.Covers(at) })
	if good := slices.DeleteFunc(slices.Clone(covering), state.Snapshot.Bad); len(good) > 0 {
		covering = good
	}
	if len(covering) == 0 {
		return state.Snapshot{}, false
	}
	return slices.MaxFunc(covering, func(a, b state.Snapshot) int {
		return cmp.Or(a.Archive.From.Compare(b.Archive.From), a.Archive.Until.Compare(b.Archive.Until))
	}), true
}

// BridgedChain returns the snapshot in snaps that ends an earlier WAL chain, if the archive later has the WAL for the gap between the two.
func BridgedChain(snaps []state.Snapshot, later state.Archive) (state.Snapshot, bool) {
	for _, x := range slices.Backward(snaps) {
		if later.Bridges != "" && x.Archive.Chain == later.Bridges && x.Archive.Until.Equal(later.GapSince) {
			return x, true
		}
	}
	return state.Snapshot{}, false
}

// BridgeAt finds the snapshots to recover to a time between two WAL chains: the later chain's WAL is replayed on top of the earlier chain.
func BridgeAt(snaps []state.Snapshot, at time.Time) (earlier, later state.Snapshot, ok bool) {
	for _, x := range snaps { // Take the oldest match, which has the least WAL beyond the gap.
		if before, has := BridgedChain(snaps, x.Archive); has && at.After(x.Archive.GapSince) && at.Before(x.Archive.From) {
			return before, x, true
		}
	}
	return earlier, later, false
}

// EarliestDrillTarget returns the earliest time in a WAL chain at which a database has the schema that its verify command expects. Jobs and programs
// may migrate the schema as they start, so that time is after the last start in the system. ok is false if the chain ends before the database began.
func EarliestDrillTarget(s *state.State, subject state.InstanceSpec, chain state.Archive) (from time.Time, ok bool) {
	if r := s.Instances.At(subject.Key); subject.Carrier != "" && (r.Phase != state.Active || r.At.After(chain.Until)) {
		return chain.Until, r.Phase != state.Active
	}
	from = chain.From
	for r := range s.SystemRefs(subject.System) {
		if !r.Obsolete && r.OnDemand == nil {
			from = query.LaterTime(from, r.At)
		}
	}
	if from.After(chain.Until) {
		return chain.Until, true
	}
	return from, true
}

// DescribeCoverage lists, for a message, the time ranges to which the WAL chains among snaps can recover. It returns "" if there are none.
func DescribeCoverage(snaps []state.Snapshot) string {
	chains := slices.DeleteFunc(slices.Clone(snaps), func(x state.Snapshot) bool { return !x.IsChain() })
	for i, x := range chains {
		if _, isBridged := BridgedChain(snaps, x.Archive); isBridged {
			chains[i].Archive.From = x.Archive.GapSince
		}
	}
	slices.SortFunc(chains, func(a, b state.Snapshot) int { return a.Archive.From.Compare(b.Archive.From) })
	var ranges []string
	for len(chains) > 0 {
		from, until := chains[0].Archive.From, chains[0].Archive.Until
		for chains = chains[1:]; len(chains) > 0 && !chains[0].Archive.From.After(until); chains = chains[1:] {
			until = query.LaterTime(until, chains[0].Archive.Until)
		}
		ranges = append(ranges, from.UTC().Format(time.RFC3339Nano)+" to "+until.UTC().Format(time.RFC3339Nano))
	}
	if more := len(ranges) - maxTimeRangesInMessage; more > 0 {
		ranges = slices.Replace(ranges, 1, more+1, fmt.Sprintf("%d more", more))
	}
	return strings.Join(ranges, ", ")
}

// BackedUpIn returns the component whose snapshots carry a component's data to backup remotes: the server that hosts it, or else itself.
func BackedUpIn(s *state.State, component string) string {
	if carrier := s.Custody.At(component).Server(); carrier != "" && !s.PolicyOf(carrier).NotOffsite {
		return carrier
	}
	return component
}

// ComesInCarrier reports whether, among snaps, the snapshots of a database's server (carrier) have its newest data. A newer dump of the database
// wins, because the database may have moved into the server only just now.
func ComesInCarrier(s *state.State, snaps []state.Snapshot, component string) bool {
	servers, dumps := UsableSnapshots(snaps, s.Custody.At(component).Carrier), UsableSnapshots(snaps, component)
	return len(servers) > 0 && (len(dumps) == 0 || servers[len(servers)-1].Supersedes(dumps[len(dumps)-1]))
}

// WithContents records which databases a WAL chain's snapshot contains. s must have been read before the last WAL was archived, so a database that is
// still loading in s is not in the chain.
func WithContents(s *state.State, chain state.Snapshot) state.Snapshot {
	chain.Contents = state.Contents{AsOf: s.Index}
	return chain
}

// LacksDatabase reports whether a server hosts a database that the server's WAL chain is not known to contain.
func LacksDatabase(s *state.State, head state.Snapshot) bool {
	return head.Contents.AsOf != 0 && slices.ContainsFunc(s.Carried(head.CustodyKey()), func(component string) bool {
		_, has := head.Contents.Carried[component]
		return !has && s.Custody.At(component).Node != ""
	})
}

// ClosedChains returns the last snapshots of WAL chains that a backup needs in addition to chosen, because the remote only has the snapshot numbers
// up to uploaded.
func ClosedChains(snaps, chosen []state.Snapshot, uploaded uint64) []state.Snapshot {
	return slices.DeleteFunc(Chains(snaps), func(x state.Snapshot) bool {
		return x.Generation <= uploaded || slices.ContainsFunc(chosen, func(c state.Snapshot) bool { return c.Generation == x.Generation })
	})
}

// retainedWALChainSnapshots returns the snapshot numbers that a policy keeps for a component with WAL chains. The policy counts three groups separately:
// chains, requested snapshots within chains, and copies of the stopped server.
func retainedWALChainSnapshots(s *state.State, component string, p state.StatePolicy) map[uint64]bool {
	all := slices.DeleteFunc(s.ComponentSnapshots(component), func(x state.Snapshot) bool { return x.Kind().IsStray() })
	heads := Chains(all)
	kept := p.Keeps(slices.DeleteFunc(slices.Clone(heads), func(x state.Snapshot) bool { return ChainVerdict(s, x).Bad() }))
	maps.Copy(kept, p.Keeps(slices.DeleteFunc(slices.Clone(all), state.Snapshot.IsChain)))
	verified, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.IsChain() && isVerified(x) })
	stays := map[string]bool{}
	for i, head := range heads {
		if kept[head.Generation] || head.Archive.Chain == verified.Archive.Chain || i == len(heads)-1 {
			safer := LastOfChain(s, head, func(x state.Snapshot) bool {
				return len(x.Holders) > len(head.Holders) && len(head.Holders) < s.PolicyOf(component).Copies
			})
			stays[head.Archive.Chain], kept[head.Generation], kept[safer.Generation], kept[ChainVerdict(s, head).Generation] = true, true, true, true
		}
	}
	for _, expiry := range []state.SnapshotExpiry{state.ExpiresByPolicy, state.ExpiresApart} {
		maps.Copy(kept, p.Keeps(slices.DeleteFunc(slices.Clone(all), func(x state.Snapshot) bool {
			return !stays[x.Archive.Chain] || x.Kind().Expiry() != expiry
		})))
	}
	return kept
}

func expiredPointInTimeSnapshots(s *state.State, component string) []string {
	return expiredStraySnapshots(s, component, func(x state.Snapshot) bool { return x.Kind().Expiry() == state.ExpiresAfterUse }, maxPointInTimeSnapshots, pointInTimeSnapshotLifetime)
}

// expiredStraySnapshots returns the keys of the stray snapshots that match the filter such and have expired: those beyond the count most, or older
// than age. Age is measured from the component's newest snapshot.
func expiredStraySnapshots(s *state.State, component string, such func(state.Snapshot) bool, most int, age time.Duration) (keys []string) {
	all, held, newer := s.ComponentSnapshots(component), s.Custody.At(component), 0
	for _, x := range slices.Backward(all) {
		if !x.Kind().IsStray() || !such(x) || held.Restores(x) {
			continue
		}
		if newer++; newer > most || all[len(all)-1].At.Sub(x.At) > age {
			keys = append(keys, x.Key())
		}
	}
	return keys
}
