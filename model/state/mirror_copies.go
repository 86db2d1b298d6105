package state

import (
	"slices"
	"time"
)

// This file has the records and commands that track whether the two copies of a mirrored disk are identical.

// MirrorDoesNotMount means that the primary's copy of a mirror is damaged or missing. No program runs on that disk, so a user may fail its volumes
// over to their snapshots even though the node is up. Since Version 20.
const MirrorDoesNotMount PrimaryCause = "does-not-mount"

// CleanStop records that a node shut down its copy of a mirror cleanly. The same token is stored on the copy's disk. The token is valid for one start
// only, so that a VM snapshot of the stopped machine is not trusted later.
type CleanStop struct {
	Node  string `cbor:"1,keyasint"`
	Token string `cbor:"2,keyasint"`
}

// Difference is the repair stage of a mirror replica whose data was found to differ from the primary's.
type Difference string

// The stages of repairing a mirror replica whose data differs from the primary's. The stage is cleared when the replica is in sync again.
const (
	DifferenceFound Difference = "found" // the replica stays Async until its differing data is saved as snapshots
	DifferenceSaved Difference = "saved" // the primary may overwrite the replica
)

// StopCopy is the command that records a clean shutdown of one copy of a mirror (a CleanStop).
type StopCopy struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Epoch     uint64 `cbor:"3,keyasint"` // the command is refused unless Node.Epoch still has this value
	Token     string `cbor:"4,keyasint"`
}

// StartCopy is the command that consumes a CleanStop token. If it is accepted, the mirror's copy has not been written to since that shutdown.
type StartCopy struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Token     string `cbor:"3,keyasint"`
}

// ReportComparison records the result of comparing the primary's disk with that of a replica that is Sync.
type ReportComparison struct {
	Component string    `cbor:"1,keyasint"`
	Node      string    `cbor:"2,keyasint"` // id of the primary's node
	Replica   string    `cbor:"3,keyasint"` // id of the replica's node
	Base      uint64    `cbor:"4,keyasint"` // the command is refused unless Replica.Revision still has this value
	At        time.Time `cbor:"5,keyasint"`
	Differs   bool      `cbor:"6,keyasint,omitempty"`
}

// ReportCopySaved reports that a mirror replica with DifferenceFound has saved its data, so the primary may overwrite it.
type ReportCopySaved struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Base      uint64 `cbor:"3,keyasint"` // the command is refused unless Replica.Revision still has this value
}

func (StopCopy) command()         {}
func (StartCopy) command()        {}
func (ReportComparison) command() {}
func (ReportCopySaved) command()  {}

// IsUnmountable reports whether a component is a mirror whose primary has said that its disk does not mount.
func IsUnmountable(s *State, component string) bool {
	all := s.Replication.At(component)
	return s.Version >= sixthRelease && IsMirror(component) && all.Failure != "" && all.Cause == MirrorDoesNotMount
}

// UntriedCopy returns the node with the other copy of a mirror that fails to mount. It returns "" if there is none, or that copy has failed too.
func UntriedCopy(s *State, mirror string) string {
	all := s.Replication.At(mirror)
	for _, node := range all.Nodes() {
		if !slices.Contains(all.Suspects, node) {
			return node
		}
	}
	return ""
}

// lookUpMirror returns a mirror's replication record, or a refusal if the mirror does not exist or the State version is too old.
func lookUpMirror(s *State, component string) (all Replication, refused Result) {
	all, exists := s.Replication.Get(component)
	switch {
	case s.Version < sixthRelease:
		refused = refuse(ErrInvalid, "every node must be upgraded first")
	case !exists || !IsMirror(component):
		refused = refuse(ErrStale, "there is no mirror %.200q", component)
	}
	return all, refused
}

func (t *tx) recordMirrorCleanStop(c StopCopy) Result {
	all, refused := lookUpMirror(t.s, c.Component)
	if refused.Code != OK {
		return refused
	}
	if _, refused := upIn(t.s, c.Node, c.Epoch); refused.Code != OK {
		return refused
	}
	holders := append(all.Nodes(), all.Primary)
	switch {
	case !slices.Contains(holders, c.Node):
		return refuse(ErrDenied, "%s has no copy of the mirror", t.s.NodeName(c.Node))
	case c.Token == "" || len(c.Token) > MaxNameLength:
		return refuse(ErrInvalid, "a token has 1 to %d bytes", MaxNameLength)
	}
	isOutdated := func(stop CleanStop) bool { return stop.Node == c.Node || !slices.Contains(holders, stop.Node) }
	all.CleanStops = append(slices.DeleteFunc(slices.Clone(all.CleanStops), isOutdated), CleanStop{c.Node, c.Token})
	t.s.Replication = t.s.Replication.Set(c.Component, all)
	return Result{}
}

func (t *tx) consumeMirrorCleanStop(c StartCopy) Result {
	all, refused := lookUpMirror(t.s, c.Component)
	if refused.Code != OK {
		return refused
	}
	i := slices.Index(all.CleanStops, CleanStop{c.Node, c.Token})
	if i < 0 {
		return refuse(ErrStale, "the copy on %s has been started since that stop", t.s.NodeName(c.Node))
	}
	all.CleanStops = slices.Concat(all.CleanStops[:i], all.CleanStops[i+1:]) // Concat returns nil for an empty result, which matches a decoded State
	t.s.Replication = t.s.Replication.Set(c.Component, all)
	return Result{}
}

func (t *tx) reportMirrorComparison(c ReportComparison) Result {
	all, refused := lookUpMirror(t.s, c.Component)
	replica, _ := all.Replica(c.Replica)
	switch {
	case refused.Code != OK:
		return refused
	case replica.Status != Sync || replica.Revision != c.Base:
		return refuse(ErrStale, "the replica on %s has changed", t.s.NodeName(c.Replica))
	case c.Node != all.Primary:
		return refuse(ErrDenied, "%s is not the primary", t.s.NodeName(c.Node))
	}
	if c.Differs {
		if refused := t.setReplicaStatus(MarkReplica{Component: c.Component, Node: c.Node, Replica: c.Replica, Base: c.Base, Status: Async}); refused.Code != OK {
			return refused
		}
		all = t.s.Replication.At(c.Component)
		replica, _ = all.Replica(c.Replica)
		replica.Difference = DifferenceFound
	}
	all.Compared = c.At
	putReplica(t.s, c.Component, all, replica)
	return Result{}
}

func (t *tx) reportMirrorCopySaved(c ReportCopySaved) Result {
	all, refused := lookUpMirror(t.s, c.Component)
	replica, _ := all.Replica(c.Node)
	switch {
	case refused.Code != OK:
		return refused
	case replica.Difference != DifferenceFound || replica.Revision != c.Base:
		return refuse(ErrStale, "the replica on %s has changed", t.s.NodeName(c.Node))
	}
	replica.Difference = DifferenceSaved
	replica.Revision = t.index // a new revision invalidates any MarkReplica command that the primary prepared while the copies were still connected
	all.Revision = t.index
	putReplica(t.s, c.Component, all, replica)
	return Result{}
}
