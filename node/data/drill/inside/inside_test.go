package inside

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

func TestMembersOfADrillShareOneDataDirectory(t *testing.T) {
	t.Parallel()
	spec := state.Spec{Dir: "/b/state/s/db", Command: []string{"serve", "--at=/b/sockets/s/db"}, Env: map[string]string{"OTHER": "/b/media"}}
	site := sandboxDrill{Dir: "/a", Members: []drill.Member{
		{Spec: state.InstanceSpec{Key: "n2/1", System: "s", Service: "db", Spec: spec}, Places: []drill.Place{{DataDir: "/b"}}}}}
	got := site.buildState().ServiceInstances("s", "db")[0].Spec
	if got.Dir != "/a/state/s/db" || got.Command[1] != "--at=/a/sockets/s/db" || got.Env["OTHER"] != "/b/media" {
		t.Errorf("%+v", got)
	}
}
