package recovery

import "github.com/isonomia-mesh/isonomia/model/state"

func (t *site) receivers(*state.State, [][]byte) []state.Command {
	for name := range t.src.state.Receivers.All() {
		t.warn("receiver %s of alerts is left out: add it again", name)
	}
	return nil
}
