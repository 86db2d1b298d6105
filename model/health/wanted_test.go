package health

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestUsedPackageNeedsNoNode(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("web", ""))
	text := modeltest.Service("web", `uses = ["tools"]`) + "service \"tools\" {\n type = \"package\"\n package = \"./tools\"\n}\n"
	packages := map[string]string{"tools": "tree"}
	m, diags := plan.Compose{State: s.S, System: "default", Model: modeltest.Parse(t, text), Packages: packages}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	s.Must(diff.Diff(s.S, "default", m).Commands(diff.Draft{ID: "tools", Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: packages, At: modeltest.Epoch})...)
	s.repair()
	s.Decide()
	s.Drain(s.S.NodeName(s.Instance("web").Node), true)
	s.repair()
	if got := WantedBy(config.ParseKnown, s.S, "default").instances; got["web"] != 1 || got["tools"] != 0 {
		t.Errorf("wanted after a drain: %v", got)
	}
}
