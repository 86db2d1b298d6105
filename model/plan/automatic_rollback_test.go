package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestAutomaticRollbackKeepsTheMountsThatHaveWrites(t *testing.T) {
	t.Parallel()
	type place struct{ volumes, inRun, blocks string }
	volume := func(name, at string) place {
		return place{volumes: volumeService(name), blocks: fmt.Sprintf("volume \"data\" {\n from = %q\n path = %q\n}\n", name, at)}
	}
	database := func(name string) place {
		return place{volumes: modeltest.Service(name, "state {}"), blocks: fmt.Sprintf("depends_on = { db = %q }\n", name)}
	}
	hostPath := place{volumes: "service \"files\" {\n type = \"volume\"\n host_path = \"/srv/shop\"\n}\n", inRun: `mounts = ["/srv/shop:/data"]`}
	model := func(version int, p place) string {
		service := func(name, more string) string {
			return imageService(name, fmt.Sprintf("%s%srun {\n command = [\"v%d\"]\n %s\n}", more, p.blocks, version, p.inRun))
		}
		return p.volumes + service("web", "") + service("worker", "activates_after = [\"search\"]\n") +
			imageService("search", fmt.Sprintf("depends_on = [\"web\"]\nrun { command = [\"v%d\"] }", version))
	}
	for name, row := range map[string]struct {
		before, after place
		culprit       string // "" is an abort
		want          string // what web and worker write to in the end, or "stuck"
	}{
		"a host path has become a volume": {hostPath, volume("shop", "/data"), "search", "[shop]"},
		"the same, and a person aborts":   {hostPath, volume("shop", "/data"), "", "[shop]"},
		"a volume has become a host path": {volume("shop", "/data"), hostPath, "search", "[/srv/shop]"},
		"another volume":                  {volume("old", "/data"), volume("new", "/data"), "search", "[new]"},
		"another directory of the volume": {volume("old", "/data"), place{volumes: volumeService("old"), blocks: "volume \"data\" {\n from = \"old\"\n path = \"/data\"\n subpath = \"new\"\n}\n"}, "search", "[old]new"},
		"a renamed database":              {database("rooms"), database("room-list"), "search", "stuck"},
		"the first volume":                {place{}, volume("new", "/data"), "search", "[new]"},
		"the service has never served":    {hostPath, volume("shop", "/data"), "web", "[/srv/shop]"},
		"the same volume":                 {volume("old", "/data"), volume("old", "/data"), "search", "[old]"},
		"another volume, at another path": {volume("old", "/data"), volume("new", "/elsewhere"), "search", "stuck"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 1)
			c.Announce(state.AttrImages, "yes", "n1")
			c.Announce(state.AttrAllows, "/srv", "n1")
			c.Image = "tree"
			c.Run(model(1, row.before))
			c.Deploy(model(2, row.after))
			last := map[bool]string{true: "web", false: "search"}[row.culprit == "web"]
			for round := 0; c.Instance(last).Phase != state.Starting && round < 100; round++ {
				for _, r := range c.S.SystemInstances("default") {
					if c.Instance(last).Phase != state.Starting {
						c.Advance(r)
					}
				}
			}
			if row.culprit == "" {
				c.Must(state.Abort{Proposal: "a", System: "default", By: "ann"})
			} else {
				c.Fail(row.culprit)
			}
			c.Decide()
			if in := c.Intent(c.S.Systems.At("default").Intent); row.want == "stuck" || in.Outcome == state.Stuck {
				if row.want != "stuck" || in.Kind != state.KindDeploy || !strings.Contains(in.Reason, "To go back without those writes") {
					t.Fatalf("the %s is %s: %s", in.Kind, in.Outcome, in.Reason)
				}
				return
			}
			c.Settle()
			c.Decide() // the stored model must lead to the same instances
			c.Settle()
			for _, service := range []string{"web", "worker"} {
				r := c.Instance(service)
				got := fmt.Sprint(r.Spec.Launch.Writes())
				for _, b := range r.Spec.Launch.Binds.List() {
					got += b.Subpath
				}
				if got != row.want || r.Spec.Command[0] != "v1" {
					t.Errorf("%s runs %v, and writes to %s", service, r.Spec.Command, got)
				}
			}
		})
	}
}
