package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// mirrorPatience is how long a copy may stand still, and how long the log may take to release held writes.
	mirrorPatience = 30 * time.Second
	// mirrorFull is the room below which writes begin to fail.
	mirrorFull = 16 << 20
)

// Mirror is what the node of a mirror's primary observes.
type Mirror struct {
	Size    int64  `json:"size"`
	Used    int64  `json:"used"`
	Free    int64  `json:"free"`
	Cramped string `json:"cramped,omitempty"` // why it does not grow, although it should
	Held    bool   `json:"held,omitempty"`    // writes wait
	// Unchanged is how long Held and the Lag of its replica have been as they are.
	Unchanged time.Duration `json:"unchanged,omitempty"`
	// Comparison is nil unless the two copies are being compared.
	Comparison *Comparison `json:"comparison,omitempty"`
}

// Comparison says how far the copies of a mirror have been compared.
type Comparison struct {
	Done    int64  `json:"done"`              // bytes
	Failure string `json:"failure,omitempty"` // why it does not get on
}

// PercentCopied returns how much of the disk a replica has. It is 100 only if nothing is left.
func (m Mirror) PercentCopied(lag Lag) int {
	return int(100 * max(m.Size-lag.Bytes, 0) / max(m.Size, 1))
}

// SlowMirror returns a warning if the round trip between two nodes would cost a mirror's programs more than a slow disk does.
func SlowMirror(primary, replica string, roundTrip time.Duration) []string {
	const (
		noticeable    = 10 * time.Millisecond
		tripsOfSQLite = 5 // for a transaction in its default journal mode
	)
	if roundTrip < noticeable {
		return nil
	}
	roundTrip = roundTrip.Round(time.Millisecond)
	return []string{fmt.Sprintf("a round trip between %s and %s takes %v, and each synced write to the mirror waits for one round trip: an SQLite transaction will take about %v. "+
		"If that is too slow, place the services on nodes that are closer to each other", primary, replica, roundTrip, tripsOfSQLite*roundTrip)}
}

// checkRoom reports a mirror that should have grown.
func (e *examination) checkRoom(r state.Instance) {
	m := e.seen.Instances[r.Key].Mirror
	if m == nil || m.Cramped == "" {
		return
	}
	p := Problem{Code: MirrorFilling, System: r.System, Service: r.Service, Hint: "isonomia df",
		Message: withReason(fmt.Sprintf("the mirrored disk has %d MiB free, and cannot grow", m.Free>>20), m.Cramped)}
	if m.Free < mirrorFull {
		p.Severity = Critical
	}
	e.add(p)
}

// checkComparison reports copies that differ, or that cannot be compared.
func (e *examination) checkComparison(r state.Instance, all state.Replication) {
	if m := e.seen.Instances[r.Key].Mirror; m != nil && m.Comparison != nil && m.Comparison.Failure != "" {
		e.add(Problem{Code: MirrorUncompared, System: r.System, Service: r.Service, Hint: logsHint(r.InstanceSpec, ""),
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
		e.add(p)
	}
}

// unmountableMirror names what is left when the primary's disk does not mount: the other copy, and the snapshots.
func unmountableMirror(s *state.State, r *state.Instance) Problem {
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
	p.Message = fmt.Sprintf("%s. %s. %s. RUNBOOK.md explains how to repair the disk", withReason("the mirror does not mount on "+s.NodeName(all.Primary), all.Failure), other, newestSnapshotsOn(s, r.CustodyKey()))
	return p
}

func newestSnapshotsOn(s *state.State, mirror string) string {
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

// whyHeld returns what the writes to a mirror wait for; "" if they do not, or only until the log has dropped the replica.
func (e *examination) whyHeld(r state.Instance) string {
	switch m := e.seen.Instances[r.Key].Mirror; {
	case m == nil || !m.Held:
	case e.s.PolicyOf(r.CustodyKey()).Strict:
		return "all writes to the mirror wait until it has a replica, because strict is set"
	case e.seen.Leader == "":
		return "all writes to the mirror wait, because its replica is unavailable and the cluster needs a quorum to continue without the replica"
	case m.Unchanged > mirrorPatience:
		return "all writes to the mirror wait until the cluster has decided to continue without the replica"
	}
	return ""
}

// copying says how far the replica of a mirror is, and whether it gets on; "" if nothing is being copied.
func (e *examination) copying(r state.Instance, node string) (how string, advances bool) {
	m := e.seen.Instances[r.Key].Mirror
	lag := e.seen.Lags[r.CustodyKey()][node]
	switch {
	case m == nil || !lag.Streaming:
		return "", false
	case m.Unchanged > mirrorPatience:
		return fmt.Sprintf("copying to the replica has stalled at %d%%", m.PercentCopied(lag)), false
	}
	return "the data is still being copied to the replica", true
}

// logsHint returns the command that tells what an instance's service did, on one node if that is named. A mirror has no program.
func logsHint(r state.InstanceSpec, node string) string {
	switch {
	case r.IsMirror():
		return "isonomia events --service " + r.Service
	case node == "":
		return "isonomia logs " + r.Service
	}
	return "isonomia logs " + r.Service + " --on " + node
}

// takeOverHint returns the command that shows how a server or a mirror can go on without its primary.
func takeOverHint(s *state.State, r *state.Instance) string {
	switch heir := state.Heir(s, r.CustodyKey()); {
	case !r.IsMirror():
		return "isonomia restore " + r.Service + " --take-over --dry-run"
	case heir.Node == "":
		return "isonomia restore --take-over --dry-run"
	case s.Nodes.At(heir.Node).Down:
		return seeMembers
	}
	return "isonomia promote " + r.Service + " --dry-run"
}
