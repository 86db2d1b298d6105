package change

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestNewFilesWaitForTheUpgrade(t *testing.T) {
	c := modeltest.NewClusterOfVersion(t, 3, state.StateVersion-1)
	first, second := modeltest.Service("web", ""), modeltest.Service("web", "instances = 2")
	c.Run(first)
	c.Run(second)
	c.Must(state.UpdateNode{ID: "id-n2", Host: "10.0.0.2", StateMax: state.StateVersion})
	deploy := func(text string) api.PlanRequest { return api.PlanRequest{Files: modeltest.Source(text).Files} }
	for _, req := range []api.PlanRequest{deploy(first), deploy(second), {Kind: state.KindRollback}, {Kind: state.KindRestart, Services: []string{"web"}}} {
		if _, err := planChange(c.S, req, nil); err != nil {
			t.Errorf("%+v: %v", req, err)
		}
	}
	project := func(text string) state.Source {
		return state.Source{Files: map[string][]byte{api.ComposeModelFile: []byte(text)}}
	}
	stored := project("# translation 2\n" + first)
	c.Must(c.Plan(first).Commands(diff.Draft{ID: "up", Kind: state.KindDeploy, Source: stored, At: modeltest.Epoch})...)
	again := api.PlanRequest{Files: project(first).Files, Language: string(state.LanguageCompose)}
	if u, err := planChange(c.S, again, nil); err != nil || !reflect.DeepEqual(u.draft.Source.Files, stored.Files) || u.draft.Source.Format != stored.Format {
		t.Errorf("the same project is stored in another form: %+v, %v", u.draft.Source, err)
	}
	third := deploy(modeltest.Service("other", ""))
	if _, err := planChange(c.S, third, nil); !strings.Contains(fmt.Sprint(err), "waits for n1, n3") {
		t.Errorf("new files: %v", err)
	}
	c.Upgrade()
	if _, err := planChange(c.S, third, nil); err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
}
