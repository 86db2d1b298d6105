package agent

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	askCollationsEvery   = 15 * time.Second
	askCollationsTimeout = time.Minute
)

// Collations tracks on which libraries the indexes of this node's primaries depend. That becomes part of an attribute of the
// node, so that the data go only where they are right.
type Collations struct {
	changed chan<- struct{}

	mu    sync.Mutex
	found map[string]types.CollationUse // by custody key
}

// Announcement returns the end of types.AttrPostgreSQL for the node.
func (c *Collations) Announcement(s *state.State, node string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.found, func(component string, _ types.CollationUse) bool { return s.Replication.At(component).Primary != node })
	return types.FormatCollationUses(plan.CollationsToAnnounce(s, node, c.found))
}

func (c *Collations) note(component string, use types.CollationUse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was, known := c.found[component]; known && was == use {
		return
	}
	c.found[component] = use
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (a *Agent) watchCollations(ctx context.Context) {
	readers, asked := modulesWith[activate.CollationReader](a.modules), map[string]time.Time{}
	a.eachManaged(ctx, func(_ *state.State, r state.Instance) {
		reader, has := readers[r.Spec.Type]
		if !has || r.Phase != state.Active || time.Since(asked[r.CustodyKey()]) < askCollationsEvery {
			return
		}
		asked[r.CustodyKey()] = time.Now()
		ctx, cancel := context.WithTimeout(ctx, askCollationsTimeout)
		defer cancel()
		use, err := reader.Collations(ctx, a.instances.dir.stateOf(r.InstanceSpec))
		if err != nil { // the last answer holds
			a.cfg.Log.Debug("cannot ask a database server for its collations", "service", r.Service, "err", err)
			return
		}
		a.Collations.note(r.CustodyKey(), use)
	})
}
