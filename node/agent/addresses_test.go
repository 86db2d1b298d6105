package agent

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recorder notes in which order the keeper and the routes are asked.
type recorder struct {
	addressKeeper
	Routes
	calls []string
}

func (*recorder) Boot() string { return "" }

func (r *recorder) SetAddress(_ context.Context, a keeper.Address) error {
	r.calls = append(r.calls, fmt.Sprint(len(a.Targets), " targets"))
	return nil
}

func (r *recorder) Await(context.Context, *state.State) { r.calls = append(r.calls, "routes") }

// The agent's loop sees the claim of a stop too, and may be quicker than the step.
func TestRoutesDropAnInstanceBeforeItsAddressDoes(t *testing.T) {
	r := state.Instance{Phase: state.Saving, Obsolete: true}
	r.Key, r.Node, r.Spec = "a/1", "a", state.Spec{Floating: true, Ports: map[string]int{"http": 8000}}
	s, asked := &state.State{}, &recorder{}
	s.Instances = s.Instances.Set(r.Key, r)
	a := &addresses{node: r.Node, keeper: asked, routes: asked, own: &own{}, set: map[int]keeper.Address{8000: {Port: 8000, Targets: []keeper.Target{{ID: "start"}}}}}
	a.arrange(t.Context(), s, nil)
	if want := []string{"routes", "0 targets"}; !slices.Equal(asked.calls, want) {
		t.Errorf("got %q, want %q", asked.calls, want)
	}
}
