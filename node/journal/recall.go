package journal

import (
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Recall returns a function that gives the newest State known to be committed: the journal's current State until live has caught up, and then live's.
// If the journal cannot be read, it always gives live's.
func (f File) Recall(live func() *state.State) func() *state.State {
	var recalled atomic.Pointer[state.State]
	if s, err := f.Read(); err == nil {
		recalled.Store(s)
	}
	return func() *state.State {
		old := recalled.Load() // load before calling live, so that results never go back in time
		s := live()
		if old != nil && old.Newer(s) {
			return old
		}
		recalled.Store(nil)
		return s
	}
}
