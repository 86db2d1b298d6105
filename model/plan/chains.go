package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// ArchiveEvery is how often a server's WAL is added to its chain while there are writes.
	ArchiveEvery = time.Minute
	// retryBadChain is the least age at which a bad chain is replaced: a damaged server gives one after the other.
	retryBadChain = time.Hour
	// remotePatience is how long WAL waits for the remote that has its chain. A new chain elsewhere leaves a gap.
	remotePatience = time.Hour
	// A snapshot with a target is kept so long for its restore, and there are at most maxTargeted.
	keepTargeted = 6 * time.Hour
	maxTargeted  = 4
	shownRanges  = 8
)

// Chains returns the newest snapshot of each chain. Both lists are of one component, the oldest first.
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

// Superseded reports whether a snapshot was only a step of its chain, which a later one has too.
func Superseded(s *state.State, snap state.Snapshot) bool {
	return snap.Kind().Expiry() == state.ExpiresSuperseded && LastOfChain(s, snap, func(state.Snapshot) bool { return true }).Generation > snap.Generation
}

// LastOfChain returns the newest snapshot that is in one chain with snap and satisfies such; the zero value if none does.
func LastOfChain(s *state.State, snap state.Snapshot, such func(state.Snapshot) bool) state.Snapshot {
	if !snap.IsChain() {
		return state.Snapshot{}
	}
	last, _ := s.NewestSnapshot(snap.CustodyKey(), func(x state.Snapshot) bool { return x.IsChain() && x.Archive.Chain == snap.Archive.Chain && such(x) })
	return last
}

// ChainVerdict returns the snapshot of a chain that was last found good or bad.
func ChainVerdict(s *state.State, snap state.Snapshot) state.Snapshot {
	return LastOfChain(s, snap, func(x state.Snapshot) bool { return x.Bad() || isVerified(x) })
}

// OpenChain returns the snapshot to which a server with data of a lineage adds its WAL: the newest one that a live node
// has. If the chain is out of reach, it returns the newest one all the same. ok is false if the lineage has none.
func OpenChain(s *state.State, component, lineage string) (head state.Snapshot, ok bool) {
	own := func(x state.Snapshot) bool { return x.IsChain() && x.Archive.Lineage == lineage }
	if head, ok = s.NewestSnapshot(component, func(x state.Snapshot) bool { return own(x) && state.HeldByOther(s, x, "") }); ok {
		return head, true
	}
	return s.NewestSnapshot(component, own)
}

// GrowsOnRemote reports whether a remote holds a chain, and still takes more of it.
func GrowsOnRemote(s *state.State, chain state.Snapshot) bool {
	return slices.ContainsFunc(HoldingRemotes(s, chain.CustodyKey()), func(r state.Remote) bool { return r.Name == chain.Remote })
}

// ChainStranded reports whether a chain whose remote has been failing since a time is to be followed by one elsewhere.
func ChainStranded(failingSince, now time.Time) bool {
	return !failingSince.IsZero() && now.Sub(failingSince) > remotePatience
}

// BaseBackupDue reports whether a chain is to be followed by a new one.
func BaseBackupDue(s *state.State, head state.Snapshot, now time.Time) bool {
	every := cmp.Or(s.Policy(head.System, head.Service).Every, BackupEvery)
	if ChainVerdict(s, head).Bad() {
		every = min(every, retryBadChain)
	}
	return passed(every, head.Archive.From, now)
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

// ArchivedWAL returns the last segment that a node need not keep in its spool; "" = none. A replica keeps what would be
// lost with the primary's node.
func ArchivedWAL(s *state.State, component, lineage, node string) string {
	last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool {
		safe := x.Remote != "" || slices.Contains(x.Holders, node) || len(x.Holders) >= min(s.PolicyOf(component).Copies, 2)
		return x.IsChain() && x.Archive.Lineage == lineage && safe
	})
	return last.Archive.LastWAL
}

// ChainAt returns the snapshot from which to recover to a time: one that is not bad, then the one with the latest base
// backup, then the longest. After a failover only that has the history on which the server went on.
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

// BridgedChain returns the snapshot that the WAL of a later chain continues across its gap, if it is among snaps.
func BridgedChain(snaps []state.Snapshot, later state.Archive) (state.Snapshot, bool) {
	for _, x := range slices.Backward(snaps) {
		if later.Bridges != "" && x.Archive.Chain == later.Bridges && x.Archive.Until.Equal(later.GapSince) {
			return x, true
		}
	}
	return state.Snapshot{}, false
}

// BridgeAt is ChainAt for a time in a gap. The WAL of later recovers earlier to that time.
func BridgeAt(snaps []state.Snapshot, at time.Time) (earlier, later state.Snapshot, ok bool) {
	for _, x := range snaps { // the oldest has the least WAL beyond the gap
		if before, has := BridgedChain(snaps, x.Archive); has && at.After(x.Archive.GapSince) && at.Before(x.Archive.From) {
			return before, x, true
		}
	}
	return earlier, later, false
}

// EarliestDrillTarget returns from when on a chain has the schema that the verify command of a server or database expects. Jobs
// and programs may migrate it as they start, so that is after the last start in the system. ok is false if the chain ends
// before the database began.
func EarliestDrillTarget(s *state.State, subject state.InstanceSpec, chain state.Archive) (from time.Time, ok bool) {
	if r := s.Instances.At(subject.Key); subject.Carrier != "" && (r.Phase != state.Active || r.At.After(chain.Until)) {
		return chain.Until, r.Phase != state.Active
	}
	from = chain.From
	for r := range s.SystemRefs(subject.System) {
		if !r.Obsolete && r.OnDemand == nil {
			from = later(from, r.At)
		}
	}
	if from.After(chain.Until) {
		return chain.Until, true
	}
	return from, true
}

// DescribeCoverage names the last ranges of time that chains cover; "" if there are none.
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
			until = later(until, chains[0].Archive.Until)
		}
		ranges = append(ranges, from.UTC().Format(time.RFC3339Nano)+" to "+until.UTC().Format(time.RFC3339Nano))
	}
	if more := len(ranges) - shownRanges; more > 0 {
		ranges = slices.Replace(ranges, 1, more+1, fmt.Sprintf("%d more", more))
	}
	return strings.Join(ranges, ", ")
}

// BackedUpIn returns the component whose snapshots take a state to remotes: its carrier, or else itself.
func BackedUpIn(s *state.State, component string) string {
	if carrier := s.Custody.At(component).Server(); carrier != "" && !s.PolicyOf(carrier).NotOffsite {
		return carrier
	}
	return component
}

// ComesInCarrier reports whether, of these snapshots, its server's have the newest data of a component. A newer dump counts
// instead: the database may have only just moved in.
func ComesInCarrier(s *state.State, snaps []state.Snapshot, component string) bool {
	servers, dumps := UsableSnapshots(snaps, s.Custody.At(component).Carrier), UsableSnapshots(snaps, component)
	return len(servers) > 0 && (len(dumps) == 0 || servers[len(servers)-1].Supersedes(dumps[len(dumps)-1]))
}

// WithContents prepares a chain for the catalogue. s was read before the WAL was cut: a database that is being loaded in s is
// not in the chain. While a member knows only clocks, the chain is dated before that database's dump.
func WithContents(s *state.State, chain state.Snapshot) state.Snapshot {
	if s.Version >= state.ContentsVersion {
		chain.Contents = state.Contents{AsOf: s.Index}
		return chain
	}
	for r := range s.SystemRefs(chain.System) {
		dump, loading := s.SnapshotByID(r.CustodyKey(), s.Custody.At(r.CustodyKey()).Snapshot)
		if loading && r.Carrier == chain.CustodyKey() && chain.Supersedes(dump) {
			chain.At = dump.At.Add(-time.Millisecond)
		}
	}
	return chain
}

// LacksDatabase reports whether a database has arrived in a server that its chain is not known to have.
func LacksDatabase(s *state.State, head state.Snapshot) bool {
	return head.Contents.AsOf != 0 && slices.ContainsFunc(s.Carried(head.CustodyKey()), func(component string) bool {
		_, has := head.Contents.Carried[component]
		return !has && s.Custody.At(component).Node != ""
	})
}

// ClosedChains returns the ends of chains that a backup needs beside the chosen snapshots, because the remote has only
// the generations up to uploaded.
func ClosedChains(snaps, chosen []state.Snapshot, uploaded uint64) []state.Snapshot {
	return slices.DeleteFunc(Chains(snaps), func(x state.Snapshot) bool {
		return x.Generation <= uploaded || slices.ContainsFunc(chosen, func(c state.Snapshot) bool { return c.Generation == x.Generation })
	})
}

// retainedChains returns the generations that a policy keeps of a component with chains. Chains, snapshots that were
// asked for within them, and copies of the stopped server are each counted apart.
func retainedChains(s *state.State, component string, p state.StatePolicy) map[uint64]bool {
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

// spentTargets returns the keys of the snapshots with a target that no restore needs any more.
func spentTargets(s *state.State, component string) []string {
	return outlived(s, component, func(x state.Snapshot) bool { return x.Kind().Expiry() == state.ExpiresAfterUse }, maxTargeted, keepTargeted)
}

// outlived returns the keys of such strays beyond a number, or beyond an age that the newest snapshot tells.
func outlived(s *state.State, component string, such func(state.Snapshot) bool, most int, age time.Duration) (keys []string) {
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
