package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func addReplicaRows(t *table, replicas []api.Replica, service, label string, now time.Time, p painter) {
	for _, x := range replicas {
		if x.Service != service {
			continue
		}
		paint := p.byPhase(api.Instance{Condition: x.Condition})
		if x.Condition == api.ConditionDown {
			paint = p.red
		}
		t.row(plain(cmp.Or(label, service)), plain(x.Node), cell{x.Status, paint}, plain(""), plain(""), plain(""), plain(replicaStatusNote(x, now)))
	}
}

func replicaStatusNote(x api.Replica, now time.Time) string {
	parts := []string{"replica"}
	if x.Reason != "" {
		parts = append(parts, x.Reason)
	}
	switch {
	case x.PercentCompared != nil:
		parts = append(parts, fmt.Sprintf("being compared with the primary (%d%%)", *x.PercentCompared))
	case x.Mirror && x.Condition == api.ConditionReady && x.Compared.IsZero():
		parts = append(parts, "not compared yet")
	case x.Mirror && x.Condition == api.ConditionReady:
		parts = append(parts, "compared "+ago(now, x.Compared)+" ago")
	case x.Lag == nil || x.Mirror: // show no lag: it is unknown, or, for a mirror, already part of Reason
	case x.Lag.Bytes == 0:
		parts = append(parts, "no lag")
	default:
		parts = append(parts, fmt.Sprintf("lag %s, %v", byteSize(x.Lag.Bytes), time.Duration(x.Lag.Seconds*float64(time.Second)).Round(time.Millisecond)))
	}
	return strings.Join(parts, "; ")
}

// mirrorStatusNotes returns status notes with a mirror disk's usage, or a note that an instance's data is on a mirror.
func mirrorStatusNotes(in api.Instance) (notes []string) {
	if in.Mirrored && in.Managed {
		return []string{"on the mirror"}
	}
	if in.Mirror == nil {
		return nil
	}
	if in.Mirror.Held {
		notes = append(notes, "writes are held")
	}
	if in.Mirror.Used == 0 {
		return append(notes, byteSize(in.Mirror.Size))
	}
	return append(notes, byteSize(in.Mirror.Used)+" of "+byteSize(in.Mirror.Size)+" used")
}

// unsyncedMirrorWarning returns a warning if a deployment has finished before its mirror is in sync, and otherwise "".
func unsyncedMirrorWarning(s api.Status) string {
	for _, in := range s.Instances {
		if in.Mirrored && in.Role == api.RolePrimary && !in.Replicated {
			return "The mirror is not in sync yet, so its second node cannot take over from " + oneLine(in.Node) + " until both nodes have the same data."
		}
	}
	return ""
}
