package view_test

import (
	"maps"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func TestMarkedFieldsOfAnswersArePrepared(t *testing.T) {
	s := &state.State{}
	s.Systems = s.Systems.Set("wiki", state.System{Intent: 1})
	s.Intents = s.Intents.Set(state.SystemKey("wiki", 1), state.Intent{System: "wiki", Source: state.Source{Files: map[string][]byte{api.ComposeModelFile: nil},
		Labels: map[string]string{"volume-db": "volume db"}}})
	taken := &api.SnapshotTaken{With: []api.SnapshotTaken{{Warnings: []string{"volume-db is large"}}}}
	if got := view.PrepareAnswer(s, "wiki", taken).(*api.SnapshotTaken); got.With[0].Warnings[0] != "volume db is large" || taken.With[0].Warnings[0] != "volume-db is large" {
		t.Errorf("the answer is %+v, and its original %+v", got, taken)
	}
	copies := view.PrepareAnswer(s, "", []api.DataCopy{{System: "wiki", Service: "volume-db"}, {System: "lab", Service: "volume-db"}}).([]api.DataCopy)
	if copies[0].Label != "volume db" || copies[1].Label != "" {
		t.Errorf("%+v", copies)
	}
}

func TestLabelsOutliveDeployments(t *testing.T) {
	project := func(labels map[string]string) state.Source {
		return state.Source{Files: map[string][]byte{api.ComposeModelFile: nil}, Labels: labels}
	}
	first := project(map[string]string{"volume-a-b": "volume a_b", "volume-old": "volume old"})
	second := project(map[string]string{"volume-a-b": "volume a.b"})
	hcl := state.Source{Files: map[string][]byte{"services.hcl": nil}}
	both := map[string]string{"volume-a-b": "volume a.b", "volume-old": "volume old"}
	for name, c := range map[string]struct {
		deployed, planned []state.Source
		want              map[string]string
	}{
		"the newest spelling wins": {deployed: []state.Source{first, second}, want: both},
		"undeployed":               {deployed: []state.Source{first, second, {}}, want: both},
		"planned":                  {deployed: []state.Source{first}, planned: []state.Source{second}, want: both},
		"converted to HCL":         {deployed: []state.Source{first, hcl}},
		"about to be converted":    {deployed: []state.Source{first}, planned: []state.Source{hcl}},
		"never deployed":           {},
	} {
		s := &state.State{}
		for i, source := range c.deployed {
			number := uint64(i + 1)
			s.Intents = s.Intents.Set(state.SystemKey("wiki", number), state.Intent{System: "wiki", Source: source})
			s.Systems = s.Systems.Set("wiki", state.System{Intent: number})
		}
		if got := view.Labels(s, "wiki", c.planned...); !maps.Equal(got.Services, c.want) || got.Compose != (c.want != nil) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
