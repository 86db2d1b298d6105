package plan_test

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func behindNAT(c *modeltest.Cluster, announce, listen string) {
	c.Must(state.UpdateNode{ID: "id-n1", Host: announce, StateMax: state.StateVersion, Attributes: map[string]string{state.AttrListen: listen}})
}

func running(name, arguments, more string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run { command = [\"x\", %s] }\n %s\n}\n", name, arguments, more)
}

func TestHostsBehindNAT(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	behindNAT(c, "2001:db8::1", "fd00::1")
	const uses = `depends_on = ["db"]`
	c.Run(running("db", "hostport(self.host, self.port.p), self.address.p", `port "p" { assign = 80 }`) +
		running("near", "dep.db.address.p", uses) + running("far", "dep.db.address.p", uses) + modeltest.Pin(`db = ["n1"], near = ["n1"], far = ["n2"]`))
	for service, want := range map[string]string{
		"db": "x [fd00::1]:" + state.PortPlaceholder("p") + " [2001:db8::1]:80", "near": "x [fd00::1]:80", "far": "x [2001:db8::1]:80",
	} {
		if got := c.Command(service); got != want {
			t.Errorf("%s: %q, want %q", service, got, want)
		}
	}
}

func TestUpgradeBehindNATRestartsNothing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(running("a", "self.host", "") + running("b", "dep.a.host", `depends_on = ["a"]`))
	behindNAT(c, "10.0.0.1", "192.168.0.1")
	wantNoAdaptation(t, c)
}
