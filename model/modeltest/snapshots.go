package modeltest

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AddSnapshot records a snapshot of a service, taken by the service's node, and returns it as stored in State.
func (c *Cluster) AddSnapshot(service string, snap state.Snapshot) state.Snapshot {
	r := c.Instance(service)
	snap.System, snap.Service, snap.Container, snap.Node = r.System, r.Service, r.Container, r.Node
	c.Must(state.TakeSnapshot{Snapshot: snap, Epoch: c.S.Nodes.At(r.Node).Epoch})
	snap, _ = c.S.NewestSnapshot(r.CustodyKey(), nil)
	return snap
}

// Judge records the result of a test restore of snap. The recorded verification takes one second, and ends at the fixed test time Epoch.
func (c *Cluster) Judge(snap state.Snapshot, verdict state.SnapshotVerdict) {
	c.Must(state.RecordVerification{Key: snap.Key(), ID: snap.ID,
		Verification: state.Verification{Verdict: verdict, Node: snap.Node, At: Epoch, Took: time.Second, Reason: "why " + string(verdict)}})
}
