package drill

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// chooseTarget gives the subject's server a random time of its chain. A database must have been active then, or it
// might not exist yet, or have another schema than its verify command expects.
func (a *attempt) chooseTarget(subject state.InstanceSpec) error {
	i := slices.IndexFunc(a.order.Members, func(m Member) bool { return m.Spec.CustodyKey() == cmp.Or(subject.Carrier, subject.CustodyKey()) })
	if i < 0 || subject.Carrier != "" && !a.order.Subject().Carried {
		return nil
	}
	server := &a.order.Members[i]
	a.result.Generation, a.result.Taken = server.Snapshot.Generation, server.Snapshot.At
	chain := server.Snapshot.Archive
	if chain.Chain == "" {
		return nil
	}
	switch r := a.then.Instances.At(subject.Key); {
	case subject.Carrier == "":
	case r.Phase != state.Active:
		chain.From = chain.Until
	case r.At.After(chain.Until):
		return fmt.Errorf("the remote has no WAL since %s started; isonomia backup run sends it", subject.Service)
	case r.At.After(chain.From):
		chain.From = r.At
	}
	server.Target = chain.Until.Add(-rand.N(max(chain.Until.Sub(chain.From), 1)).Truncate(time.Microsecond)).UTC()
	a.result.Target, a.result.Taken = server.Target, server.Target
	return nil
}
