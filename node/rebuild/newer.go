package rebuild

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const newerStateQueryTimeout = 1500 * time.Millisecond

// Newer returns the newest State that a manager knows to be committed; nil if none that answers knows more than this node.
func (r *Rebuilder) Newer(ctx context.Context) *state.State {
	own, _ := r.Known() // the error is ignored, because Known falls back to raft's State if the journal is damaged
	var managers []string
	for id := range own.Cluster.Sealed { // the keys of this map are the ids of the raft servers
		if id != r.cfg.Node {
			managers = append(managers, id)
		}
	}
	asking, cancel := context.WithTimeout(ctx, newerStateQueryTimeout)
	defer cancel()
	best, from := Survey{Epoch: own.Cluster.Epoch, Index: own.Index}, ""
	for id, v := range r.surveyThese(asking, managers) {
		if v.newer(best) {
			best, from = v, id
		}
	}
	if from == "" {
		return nil
	}
	s, err := r.knownBy(ctx, from)
	if err != nil {
		r.cfg.Log.Warn("cannot fetch a newer cluster state from another node", "from", best.Name, "err", err)
		return nil
	}
	return s
}
