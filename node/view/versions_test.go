package view

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestVersions(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	tree := strings.Repeat("ab", 32)
	web, in := c.Instance("web"), c.Intent(1)
	web.Spec.Package, web.Spec.Launch.Image = tree, true
	in.By, in.Packages = "ann", map[string]string{"web@linux/amd64": tree}
	in.Source = modeltest.Source("service \"web\" {\n type = \"process\"\n image = \"nginx:1.27\"\n}\n")
	c.S.Instances, c.S.Intents = c.S.Instances.Set(web.Key, web), c.S.Intents.Set(state.SystemKey("default", 1), in)

	undone := state.Intent{System: "default", Number: 3, Kind: state.KindAuto, Target: 1, By: "the leader", Source: in.Source, Packages: in.Packages}
	sys := c.S.Systems.At("default")
	sys.Intent, sys.Settled = 3, 3
	c.S.Systems, c.S.Intents = c.S.Systems.Set("default", sys), c.S.Intents.Set(state.SystemKey("default", 3), undone)

	status := Status(c.S, "default", nil)
	AddVersions(&status, config.ParseKnown, c.S)
	var got []string
	for _, in := range status.Instances {
		got = append(got, in.Version)
	}
	if strings.Join(got, "|") != "|postgresql 15|nginx:1.27" || status.Deployed.By != "ann" {
		t.Errorf("%q, %+v", got, status.Deployed)
	}

	undone.Source.Images = map[string]state.ImageVersion{"web@linux/amd64": {Name: "nginx:1.27", Digest: "sha256:" + strings.Repeat("cd", 32)}}
	c.S.Intents = c.S.Intents.Set(state.SystemKey("default", 3), undone)
	AddVersions(&status, config.ParseKnown, c.S)
	if got := status.Instances[2].Version; got != "nginx:1.27 cdcdcdcdcdcd" {
		t.Errorf("the version %q lacks the digest that isonomia images shows", got)
	}
}
