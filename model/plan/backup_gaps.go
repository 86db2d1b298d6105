package plan

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// PassedOver says why the best of the snapshots that a backup holds is not the newest, or not sound. old is the backup's State,
// which also lists the snapshots that could not be read for it.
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
