package plan_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestNixStorePathsInModels(t *testing.T) {
	t.Parallel()
	const pkg = "package = \"/nix/store/00000000000000000000000000000000-web\"\n"
	const process = "type = \"process\"\nrun { command = [\"web\"] }\n"
	for body, want := range map[string]string{
		process + pkg:                          "",
		process + `uses = ["tools"]`:           "",
		process + `package = "/nix/store/web"`: "is not a Nix store path",
		process + strings.Replace(pkg, "-web", "-web/../../../etc", 1): "is not a Nix store path",
		process + pkg + `build { command = ["make"] }`:                 "cannot use a Nix store path",
		process + "image = \"nginx\"\nuses = [\"tools\"]":              "cannot see the path's Nix closure",
		pkg + `type = "systemd-unit"`:                                  "cannot see the path's Nix closure",
	} {
		m, diags := config.ParseKnown(modeltest.Source("service \"tools\" {\ntype = \"package\"\n" + pkg + "}\nservice \"web\" {\n" + body + "\n}\n"))
		if diags.HasErrors() != (want != "") || want != "" && !strings.Contains(diags.Error(), want) || want == "" && !m.Service("web").Run.Launch.Nix {
			t.Errorf("%s: got %v, want %q", body, diags, want)
		}
	}
}

func TestNixNeedsANodeThatMounts(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	a := maps.Clone(c.S.Nodes.At("id-n1").Attributes)
	a[state.AttrImages] = "no"
	c.Must(state.UpdateNode{ID: "id-n1", Attributes: a, Host: "10.0.0.1"})
	c.Upgrade()
	text := modeltest.Service("web", `package = "/nix/store/00000000000000000000000000000000-web"`)
	if _, diags := c.Compose(text); !strings.Contains(diags.Text(modeltest.Source(text), 500, false), "which programs from the Nix store require") {
		t.Error(diags)
	}
}
