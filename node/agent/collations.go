package agent

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	collationQueryInterval = 15 * time.Second
	collationQueryTimeout  = time.Minute
)

// Collations tracks which collation libraries the indexes of this node's PostgreSQL primaries depend on. The node announces that in an attribute, so
// that the data only moves to nodes on which its indexes stay valid.
type Collations struct {
	changed chan<- struct{}

	mu    sync.Mutex
	found map[string]types.CollationUse // by the server's key in State.Custody
}

// Announcement returns the collation use of this node's PostgreSQL servers, encoded as the end of the node attribute types.AttrPostgreSQL.
func (c *Collations) Announcement(s *state.State, node string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.found, func(component string, _ types.CollationUse) bool { return s.Replication.At(component).Primary != node })
	return types.FormatCollationUses(plan.CollationsToAnnounce(s, node, c.found))
}

func (c *Collations) recordUse(component string, use types.CollationUse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was, known := c.found[component]; known && was == use {
		return
	}
	c.found[component] = use
	wait.Wake(c.changed)
}

func (a *Agent) watchCollations(ctx context.Context) {
	readers, asked := modulesWith[activate.CollationReader](a.modules), map[string]time.Time{}
	a.eachManaged(ctx, func(_ *state.State, r state.Instance) {
		reader, has := readers[r.Spec.Type]
		if !has || r.Phase != state.Active || time.Since(asked[r.CustodyKey()]) < collationQueryInterval {
			return
		}
		asked[r.CustodyKey()] = time.Now()
		ctx, cancel := context.WithTimeout(ctx, collationQueryTimeout)
		defer cancel()
		use, err := reader.Collations(ctx, a.instances.dir.serviceDataDir(r.InstanceSpec))
		if err != nil { // the server's previous answer stays in effect
			a.cfg.Log.Debug("cannot ask a database server for its collations", "service", r.Service, "err", err)
			return
		}
		a.Collations.recordUse(r.CustodyKey(), use)
	})
}
