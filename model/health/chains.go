package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// archiveGapShownFor is how long a gap in PostgreSQL's WAL archive is reported. The problem must expire, because lost WAL cannot be recovered.
const archiveGapShownFor = 24 * time.Hour

func (e *checker) archiveProblem(r state.Instance) Problem {
	if !types.Of(r.Spec.Type).Archives || r.Phase != state.Active {
		return Problem{}
	}
	if why := e.seen.Instances[r.Key].SnapshotFailure; why != "" {
		return Problem{Code: ArchiveStuck, Message: withReason("the archive of "+r.Service+" is stuck, so its write-ahead log (WAL) is not being saved", why), Hint: "isonomia snapshot " + r.Service}
	}
	snap, ok := e.s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Archive.GapSince.IsZero() })
	a := snap.Archive
	earlier, isBridged := plan.BridgedChain(e.s.ComponentSnapshots(r.CustodyKey()), a)
	if !ok || e.seen.Now.Sub(a.From) >= archiveGapShownFor || isBridged && state.HeldByOther(e.s, earlier, "") {
		return Problem{}
	}
	message := fmt.Sprintf("%s cannot be restored to a time between %s and %s", r.Service, a.GapSince.UTC().Format(time.RFC3339), a.From.UTC().Format(time.RFC3339))
	if isBridged {
		message += " until " + e.s.NodeName(earlier.Node) + " is online again"
	}
	return Problem{Code: ArchiveGap, Since: a.From, Hint: "isonomia snapshots " + r.Service, Message: message}
}
