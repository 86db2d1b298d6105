package view

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestTakeOverNamesTheNewAddress(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(modeltest.Service("db", modeltest.Port+"\nstate {}") + modeltest.Service("other", modeltest.Port) + modeltest.Pin(`db = ["n1", "n2"], other = ["n3"]`))
	home := c.S.Nodes.At(c.Instance("db").Node)
	snap := c.AddSnapshot("db", state.Snapshot{ID: "a"})
	snap.Holders = []string{"id-n1", "id-n2"}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	c.Fenced(home.Name)
	c.Decide()
	p, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "db", TakeOver: true})
	if err != nil {
		t.Fatal(err)
	}
	c.Must(p.TakeOver(c.S, reconcile.LeaseWait{MayRun: true}, false, modeltest.Epoch))
	if got := Destination(c.S, "default"); got != "" {
		t.Errorf("before the leader has placed it: %q", got)
	}
	c.Decide()
	db := c.Instance("db")
	now := c.S.Nodes.At(db.Node)
	want := fmt.Sprintf("The services of default continue on %s (%s). Clients now find db at %[2]s:%d.", now.Name, now.Host, db.Spec.Ports["http"])
	if got := Destination(c.S, "default"); got != want || now.ID == home.ID {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOtherManagersLinkOnlyToWhatOthersReach(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	listeners := map[string]string{"self": "self:7443", "open": "[fd00::2]:7443", "local": "127.0.0.1:7443", "plain": "", "worker": "worker:7443"}
	for name := range listeners {
		s.Nodes = s.Nodes.Set(name, state.Node{ID: name, Name: name, Host: "h", Server: name != "worker"})
	}
	want := []api.Manager{{Node: "local", Host: "h"}, {Node: "open", Host: "h", Dashboard: "https://[fd00::2]:7443/"}, {Node: "plain", Host: "h"}}
	if got := OtherManagers(s, "self", func(n state.Node) string { return listeners[n.Name] }); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestUsedDataAreDirectDependencies(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("db", "state {}") + modeltest.Service("app", "instances = 2\ndepends_on = [\"db\"]") + modeltest.Service("web", `depends_on = ["app"]`))
	if got := fmt.Sprint(UsedData(c.S, "default")); got != "map[app:[db]]" {
		t.Errorf("got %s", got)
	}
}
