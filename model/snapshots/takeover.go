package snapshots

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// DefaultTakeOver is how long a failed node must have been fenced before another node resumes from a copy of its data. It is longer than a reboot.
const DefaultTakeOver = 2 * time.Minute

// DefaultPromotion is how long a primary's node must have been down before a replica is promoted.
const DefaultPromotion = 10 * time.Second

// TakeOverDelay returns how long a node must have been fenced before the policy allows a takeover; ok is false for never.
func TakeOverDelay(p state.StatePolicy) (wait time.Duration, ok bool) {
	switch {
	case p.TakeOver > 0:
		return p.TakeOver, true
	case p.TakeOver == 0 && p.Every > 0 && p.Copies > 1:
		return DefaultTakeOver, true
	}
	return 0, false
}

// GoesOnFrom returns a message that names the snapshot from which a service resumes, and says that later writes exist only on the given node.
func GoesOnFrom(s *state.State, snap state.Snapshot, node string) string {
	if node == "" {
		return fmt.Sprintf("its state goes on from snapshot %d of the backup, of %s", snap.Generation, snap.At.UTC().Format(time.RFC3339))
	}
	if s.Nodes.At(node).Saved[snap.CustodyKey()] == snap.Key() {
		return fmt.Sprintf("the service continues from snapshot %d, which contains all writes up to the shutdown of %s", snap.Generation, s.NodeName(node))
	}
	return fmt.Sprintf("its state goes on from snapshot %d, of %s: what was written after that is on %s only",
		snap.Generation, snap.At.UTC().Format(time.RFC3339), s.NodeName(node))
}

// SavesAtShutdown reports whether r's node should take a snapshot as it shuts down, so that another node can take over without losing writes.
func SavesAtShutdown(s *state.State, r state.Instance) bool {
	isCopied := s.Policy(r.System, r.Service).Copies > 1 || hasSecondCopy(s, r)
	held := s.Custody.At(r.CustodyKey())
	hasOwnFiles := r.HasSnapshots() && r.Server() == "" && held.IsWith(r.InstanceSpec)
	return isCopied && hasOwnFiles && !state.Heir(s, r.CustodyKey()).HasAll()
}
