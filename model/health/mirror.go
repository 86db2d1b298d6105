package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// mirrorStallTimeout is how long copying to a mirror's replica may stall, or writes may wait for the cluster to drop the replica, before it is
	// reported.
	mirrorStallTimeout = 30 * time.Second
	// mirrorFullThresholdBytes is the free space below which writes to a mirrored disk begin to fail.
	mirrorFullThresholdBytes = 16 << 20
)

// Mirror is the status of a mirrored disk, as reported by the node of its primary.
type Mirror struct {
	Size    int64  `json:"size"`
	Used    int64  `json:"used"`
	Free    int64  `json:"free"`
	Cramped string `json:"cramped,omitempty"` // why the mirrored disk cannot grow, although it needs to
	Held    bool   `json:"held,omitempty"`    // writes are blocked, waiting for the replica
	// Unchanged is how long neither Held nor the replica's Lag has changed.
	Unchanged time.Duration `json:"unchanged,omitempty"`
	// Comparison is nil unless the two copies are being compared.
	Comparison *Comparison `json:"comparison,omitempty"`
}

// Comparison is the progress of the check that a mirror's two copies are identical.
type Comparison struct {
	Done    int64  `json:"done"`              // bytes compared so far
	Failure string `json:"failure,omitempty"` // why the comparison of the mirror's two copies makes no progress
}

// PercentCopied returns the percentage of the mirrored disk that has been copied to the replica. It is 100 only if copying is complete.
func (m Mirror) PercentCopied(lag Lag) int {
	return int(100 * max(m.Size-lag.Bytes, 0) / max(m.Size, 1))
}

// SlowMirror returns a warning if the network round trip between two nodes would make writes to a mirror slower than a slow disk.
func SlowMirror(primary, replica string, roundTrip time.Duration) []string {
	const (
		noticeable    = 10 * time.Millisecond
		tripsOfSQLite = 5 // round trips per SQLite transaction, in its default journal mode
	)
	if roundTrip < noticeable {
		return nil
	}
	roundTrip = roundTrip.Round(time.Millisecond)
	return []string{fmt.Sprintf("a round trip between %s and %s takes %v, and each synced write to the mirror waits for one round trip: an SQLite transaction will take about %v. "+
		"If that is too slow, place the services on nodes that are closer to each other", primary, replica, roundTrip, tripsOfSQLite*roundTrip)}
}

func (e *problemChecker) checkMirrorSpace(r state.Instance) {
	m := e.seen.Instances[r.Key].Mirror
	if m == nil || m.Cramped == "" {
		return
	}
	p := Problem{Code: MirrorFilling, System: r.System, Service: r.Service, Hint: "isonomia df",
		Message: withReason(fmt.Sprintf("the mirrored disk has %d MiB free, and cannot grow", m.Free>>20), m.Cramped)}
	if m.Free < mirrorFullThresholdBytes {
		p.Severity = Critical
	}
	e.addProblem(p)
}

// checkMirrorComparison reports a mirror whose two copies differ, or cannot be compared.
func (e *problemChecker) checkMirrorComparison(r state.Instance, all state.Replication) {
	if m := e.seen.Instances[r.Key].Mirror; m != nil && m.Comparison != nil && m.Comparison.Failure != "" {
		e.addProblem(Problem{Code: MirrorUncompared, System: r.System, Service: r.Service, Hint: logsHint(r.InstanceSpec, ""),
			Message: withReason("the two copies of the mirror cannot be compared", m.Comparison.Failure)})
	}
	for _, replica := range all.Replicas {
		if replica.Difference == "" {
			continue
		}
		name := e.s.NodeName(replica.Node)
		p := Problem{Code: MirrorDiffers, System: r.System, Service: r.Service, Node: name, Since: all.Compared, Hint: "isonomia snapshots"}
		repair := "is being saved as snapshots (old copies), and will then be overwritten"
		if replica.Difference == state.DifferenceSaved {
			repair = "has been saved as snapshots (old copies), and is being overwritten"
		} else if replica.Problem != "" {
			repair = "must be saved as snapshots (old copies) before it is overwritten, but saving fails"
			p.Hint = "isonomia df"
		}
		p.Message = fmt.Sprintf("the copies of the mirror on %s and %s differ, so one of the two copies is damaged; the data on %[2]s %s", e.s.NodeName(all.Primary), name, repair)
		e.addProblem(p)
	}
}

// unmountableMirrorProblem reports a mirrored disk that does not mount, and lists what can replace it: the other node's copy, and snapshots.
func unmountableMirrorProblem(s *state.State, r *state.Instance) Problem {
	all := s.Replication.At(r.CustodyKey())
	p := Problem{Code: PrimaryFailing, System: r.System, Service: r.Service, Hint: "isonomia restore --take-over --dry-run"}
	other := "There is no other copy of the mirrored disk"
	switch untried := state.UntriedCopy(s, r.CustodyKey()); {
	case untried != "" && s.Nodes.At(untried).Down:
		other = "The mirror's other copy is on " + s.NodeName(untried) + ", which is down: start that node if you can"
	case untried != "":
		other = "The mirror's other copy is on " + s.NodeName(untried)
		p.Hint = "isonomia promote " + r.Service + " --to " + s.NodeName(untried) + " --dry-run"
	case len(all.Replicas) > 0:
		other = "The mirror's other copy, on " + s.NodeName(all.Replicas[0].Node) + ", has failed too"
	}
	p.Message = fmt.Sprintf("%s. %s. %s. RUNBOOK.md explains how to repair the disk", withReason("the mirror does not mount on "+s.NodeName(all.Primary), all.Failure), other, describeNewestSnapshots(s, r.CustodyKey()))
	return p
}

func describeNewestSnapshots(s *state.State, mirror string) string {
	var found []string
	for _, component := range s.Carried(mirror) {
		if best, _ := s.Copies(component).Best(state.Copy.Loads); best.IsStored() {
			found = append(found, fmt.Sprintf("%s@%d from %s", best.Snapshot.Service, best.Snapshot.Generation, best.Snapshot.At.UTC().Format(time.RFC3339)))
		}
	}
	if len(found) == 0 {
		return "No snapshot of the mirrored data is available"
	}
	return "The newest snapshots are " + strings.Join(found, ", ")
}

// blockedWritesReason explains why writes to a mirror are blocked. It returns "" if they are not, or only briefly while the cluster drops the replica.
func (e *problemChecker) blockedWritesReason(r state.Instance) string {
	switch m := e.seen.Instances[r.Key].Mirror; {
	case m == nil || !m.Held:
	case e.s.PolicyOf(r.CustodyKey()).Strict:
		return "all writes to the mirror wait until it has a replica, because strict is set"
	case e.seen.Leader == "":
		return "all writes to the mirror wait, because its replica is unavailable and the cluster needs a quorum to continue without the replica"
	case m.Unchanged > mirrorStallTimeout:
		return "all writes to the mirror wait until the cluster has decided to continue without the replica"
	}
	return ""
}

// describeMirrorCopying describes the copying of a mirror to its replica, and reports whether it advances. how is "" if nothing is being copied.
func (e *problemChecker) describeMirrorCopying(r state.Instance, node string) (how string, advances bool) {
	m := e.seen.Instances[r.Key].Mirror
	lag := e.seen.Lags[r.CustodyKey()][node]
	switch {
	case m == nil || !lag.Streaming:
		return "", false
	case m.Unchanged > mirrorStallTimeout:
		return fmt.Sprintf("copying to the replica has stalled at %d%%", m.PercentCopied(lag)), false
	}
	return "the data is still being copied to the replica", true
}

// logsHint returns the command that shows a service's log, on one node if node is not empty. A mirror has no log, so it gets the events command.
func logsHint(r state.InstanceSpec, node string) string {
	switch {
	case r.IsMirror():
		return "isonomia events --service " + r.Service
	case node == "":
		return "isonomia logs " + r.Service
	}
	return "isonomia logs " + r.Service + " --on " + node
}

// takeOverHint returns the command that shows how a replicated server or a mirror can continue without its primary.
func takeOverHint(s *state.State, r *state.Instance) string {
	switch heir := state.Heir(s, r.CustodyKey()); {
	case !r.IsMirror():
		return "isonomia restore " + r.Service + " --take-over --dry-run"
	case heir.Node == "":
		return "isonomia restore --take-over --dry-run"
	case s.Nodes.At(heir.Node).Down:
		return membersHint
	}
	return "isonomia promote " + r.Service + " --dry-run"
}
