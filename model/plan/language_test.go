package plan_test

import (
	"reflect"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestOnlyTheRecordedLanguageGivesDockersRules(t *testing.T) {
	t.Parallel()
	const container = "type = \"image\"\nimage = \"app\"\nisolation = \"container\"\n"
	text := unlinkedProject + "service \"queue\" {\n" + container + "}\nservice \"worker\" {\n" + container + "depends_on = [\"queue\"]\n}\n"
	plansOf := func(file string, language state.SourceLanguage) []diff.Plan {
		c := newContainerCluster(t)
		source := state.Source{Files: map[string][]byte{file: []byte(text)}, Format: state.SourceFormat{Language: language}}
		_, deployed := deploySource(t, c, "default", source)
		c.Settle()
		stopped, diags := plan.Halting(config.ParseKnown, c.S, c.Intent(1), []string{"queue"}, true)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		return []diff.Plan{deployed, stopped}
	}
	hcl, project := plansOf("services.hcl", state.LanguageHCL), plansOf(config.ComposeModelFile, state.LanguageCompose)
	if got := plansOf(config.ComposeModelFile, state.LanguageHCL); !reflect.DeepEqual(got, hcl) {
		t.Errorf("the name of the file changes the plans:\n%+v\n%+v", got, hcl)
	}
	for i := range hcl {
		if reflect.DeepEqual(hcl[i].Changes, project[i].Changes) {
			t.Errorf("both languages give the plan %+v", hcl[i].Changes)
		}
	}
}
