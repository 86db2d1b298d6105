package journal

import (
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Recall returns a function for the newest State that this node knows to be committed. That is the journal's as of
// now, until live has caught up with it. If the journal cannot be read, it is always live's.
func (f File) Recall(live func() *state.State) func() *state.State {
	var recalled atomic.Pointer[state.State]
	if s, err := f.Read(); err == nil {
		recalled.Store(s)
	}
	return func() *state.State {
		old := recalled.Load() // before live, so that the results never go back
		s := live()
		if old != nil && old.Newer(s) {
			return old
		}
		recalled.Store(nil)
		return s
	}
}
