package agent

import (
	"reflect"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestProgramStopsBeforeTheServerOfItsDatabase(t *testing.T) {
	instance := func(key string, needs ...string) state.Instance {
		return state.Instance{InstanceSpec: state.InstanceSpec{Key: key, Service: key, DependsOn: needs}}
	}
	server, db, app := instance("server"), instance("db", "server"), instance("app", "db")
	got := groupInstancesByStopOrder([]state.Instance{server, db, app}, func(r state.Instance) bool { return r.Key == db.Key })
	if want := [][]state.Instance{{app}, {}, {server}}; !reflect.DeepEqual(got, want) {
		t.Errorf("the order is %+v", got)
	}
}
