package drill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// chooseTarget gives the subject's server the end of its chain, where a loss of data shows. A random drill takes any time of it.
func (a *attempt) chooseTarget(subject state.InstanceSpec) error {
	i := slices.IndexFunc(a.order.Members, func(m Member) bool { return m.Spec.CustodyKey() == subject.DataKey() })
	if i < 0 || subject.Carrier != "" && !a.order.Subject().Carried {
		return nil
	}
	server := &a.order.Members[i]
	a.result.Generation, a.result.Taken = server.Snapshot.Generation, server.Snapshot.At
	chain := server.Snapshot.Archive
	if chain.Chain == "" {
		return nil
	}
	from, ok := plan.EarliestDrillTarget(a.then, subject, chain)
	if !ok {
		return fmt.Errorf("the remote has no WAL since %s started; isonomia backup run sends it", subject.Service)
	}
	if server.Target = chain.Until.UTC(); a.begun.Random {
		server.Target = server.Target.Add(-rand.N(max(chain.Until.Sub(from), 1)).Truncate(time.Microsecond))
	}
	a.result.Target, a.result.Taken = server.Target, server.Target
	return nil
}
