package rebuild

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// overtaken is a replica that has met a newer epoch.
type overtaken struct {
	Replica
	state *state.State
}

func (o overtaken) State() *state.State      { return o.state }
func (overtaken) Epochs() (own, seen uint64) { return FirstEpoch, FirstEpoch + 1 }
func (overtaken) LogEnd() raftfsm.LogEnd     { return raftfsm.LogEnd{} }

func (overtaken) Overtaken() <-chan struct{} {
	met := make(chan struct{})
	close(met)
	return met
}

// A node that sets its log aside keeps the newest State that it knows in its journal.
func TestOvertakenKeepsNewestState(t *testing.T) {
	t.Parallel()
	at := func(index uint64) *state.State {
		return &state.State{Version: 1, Index: index, Cluster: state.Cluster{Epoch: FirstEpoch}}
	}
	const written = 7
	for _, live := range []*state.State{{}, at(written - 1), at(written + 1)} {
		dir := t.TempDir()
		file := journal.File(filepath.Join(dir, "journal.state"))
		testkit.Check(t, file.Write(at(written)))
		r := New(Config{Dir: Dir(dir), Replica: overtaken{state: live}, Journal: file,
			Restart: func() {}, Emit: func(api.Event) {}, Log: slog.New(slog.DiscardHandler)})
		testkit.Check(t, r.Run(t.Context()))
		got, err := file.Read()
		testkit.Check(t, err)
		if want := max(written, live.Index); got.Index != want {
			t.Errorf("with raft at index %d the journal is at %d, want %d", live.Index, got.Index, want)
		}
	}
}
