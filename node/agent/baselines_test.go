package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestBaselineLastsForOneDeployment(t *testing.T) {
	t.Parallel()
	deployedAt := func(second int64) *state.State {
		s := &state.State{}
		s.Systems = s.Systems.Set("shop", state.System{Intent: 1})
		s.Intents = s.Intents.Set(state.SystemKey("shop", 1), state.Intent{At: time.Unix(second, 1)})
		return s
	}
	path, r := filepath.Join(t.TempDir(), "baselines.json"), state.Instance{System: "shop", Service: "web"}
	served := health.Answer{Reception: health.Served, Text: "200 OK"}
	if err := (&baselineResponseFile{path: path}).put(deployedAt(1), r, state.Visit{}, served); err != nil {
		t.Fatal(err)
	}
	restarted := &baselineResponseFile{path: path}
	if got := restarted.get(deployedAt(1), r, state.Visit{}); got != served {
		t.Errorf("after a restart: %+v", got)
	}
	if got := restarted.get(deployedAt(2), r, state.Visit{}); got.Reception != health.NotAsked {
		t.Errorf("in the next deployment: %+v", got)
	}
}
