package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// outage is a settled system whose nodes fail and come back. It notes which of the first instances are ended.
type outage struct {
	*modeltest.Cluster
	t       *testing.T
	first   []state.Instance
	ended   []string // service@node
	stalled string   // a service whose starts do not finish
}

// newOutage starts services where pins say, and then removes the pins.
func newOutage(t *testing.T, nodes int, model, pins string) *outage {
	t.Helper()
	c := modeltest.NewCluster(t, nodes)
	c.Upgrade()
	c.Run(model + modeltest.Pin(pins))
	c.Run(model)
	return &outage{Cluster: c, t: t, first: c.S.SystemInstances("default")}
}

// server returns a process with a port, which is given the value of an expression.
func server(name, assign, given string, more ...string) string {
	return fmt.Sprintf(`service %q {
  type = "process"
  port "http" { assign = %s }
  run { command = ["run", self.port.http, %s] }
  %s
}
`, name, assign, given, strings.Join(more, "\n"))
}

const anyPort = `"private"`

func addressesOf(service string) string {
	return `join(",", [for i in dep.` + service + `.all : i.address.http])`
}

func onlyOn(node string) string { return `constraint { expression = node.name == "` + node + `" }` }

// pass lets the leader and the nodes work. Nodes that are down have been so for downFor; those in heard come back.
func (o *outage) pass(downFor time.Duration, heard ...string) {
	o.t.Helper()
	var mem reconcile.Memory
	for range 25 {
		v := o.View(downFor)
		for _, name := range heard {
			v.Silent["id-"+name] = 0
		}
		var cmds []state.Command
		cmds, mem, _ = reconcile.Decide(o.S, v, mem, modeltest.Epoch)
		o.Must(cmds...)
		o.noteEnded()
		for _, r := range o.S.SystemInstances("default") {
			if r.Service != o.stalled || r.Phase != state.Starting {
				o.Advance(r)
			}
		}
	}
}

// noteEnded records the first instances that are being stopped, or to which their address no longer leads.
func (o *outage) noteEnded() {
	for _, r := range o.first {
		leadsThere := func(a reconcile.Address) bool { return slices.Contains(a.Instances, r.Key) }
		name := r.Service + "@" + o.S.NodeName(r.Node)
		if !slices.ContainsFunc(reconcile.Addresses(o.S, r.Node, nil, nil, nil, modeltest.Epoch), leadsThere) && !slices.Contains(o.ended, name) {
			o.ended = append(o.ended, name)
		}
	}
	slices.Sort(o.ended)
}

func (o *outage) expect(where, ended string) {
	o.t.Helper()
	if got := strings.Join(o.ended, " "); o.Where() != where || got != ended {
		o.t.Fatalf("wanted are %q and ended %q; expected %q and %q", o.Where(), got, where, ended)
	}
}

func (o *outage) expectSettled() {
	o.t.Helper()
	if in := o.Intent(o.S.Systems.At("default").Intent); in.Outcome != state.Settled {
		o.t.Fatalf("the intent is %s: %s", in.Outcome, state.CanSettle(o.S, "default"))
	}
}

// In each case n1 is cut off and comes back.
func TestOutageSparesTheLiving(t *testing.T) {
	t.Parallel()
	api := server("api", anyPort, "")
	user := func(assign string, more ...string) string {
		return server("web", assign, "dep.api.address.http", append(more, `depends_on = ["api"]`)...)
	}
	for name, tc := range map[string]struct {
		model, pins string
		downFor     time.Duration
		moves       bool   // a spare starts
		ended       string // if any, the spare stays
	}{
		"no spare that could not start": {downFor: time.Hour, pins: `api = ["n1"], web = ["n1", "n2"], front = ["n3"]`,
			model: server("api", anyPort, "", "state {}") + user(anyPort, "instances = 2") + server("front", "80", addressesOf("web"), `depends_on = ["web"]`)},
		"members keep their addresses": {downFor: time.Hour, pins: `kv = ["n1", "n2", "n3"]`,
			model: server("kv", anyPort, addressesOf("kv"), "instances = 3", `connects_to = ["kv"]`)},
		"a list keeps what nothing replaces": {downFor: time.Hour, pins: `web = ["n2"]`,
			model: server("api", anyPort, "", `instances = "all"`) + server("web", anyPort, addressesOf("api"), `depends_on = ["api"]`)},
		"a site returns with its dependency": {downFor: time.Hour, pins: `api = ["n1"], web = ["n1"]`,
			model: api + user("80"), moves: true},
		"a state gets its dependency back": {downFor: time.Hour, pins: `api = ["n1"], web = ["n1"]`,
			model: api + user(anyPort, "state {}"), moves: true},
		"own data are returned to": {downFor: time.Hour, pins: `api = ["n1"]`,
			model: server("api", anyPort, "", "state { managed = false }"), moves: true},
		"a spare nearby restarts nobody": {downFor: time.Hour, pins: `api = ["n1", "n2"], web = ["n2"]`,
			model: server("api", anyPort, "", "instances = 2") + user(anyPort), moves: true},
		"a blip restarts no user": {downFor: 2 * time.Second, pins: `api = ["n1"], web = ["n2"]`, model: api + user(anyPort)},
		"a death gives the user a new address": {downFor: time.Hour, pins: `api = ["n1"], web = ["n2"]`,
			model: api + user(anyPort), moves: true, ended: "api@n1 web@n2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOutage(t, 4, tc.model, tc.pins)
			where := o.Where()
			o.Down("n1")
			o.pass(tc.downFor)
			if (o.Where() != where) != tc.moves {
				t.Fatalf("before: %s; while n1 is down: %s", where, o.Where())
			}
			if tc.downFor > reconcile.BlipPatience {
				o.Unchanged(tc.model)
			}
			if tc.ended != "" {
				where = o.Where()
			}
			o.pass(tc.downFor, "n1")
			o.expect(where, tc.ended)
			o.expectSettled()
			o.Unchanged(tc.model)
			if left := o.S.Instances.Len(); left != len(o.first) {
				t.Errorf("%d instances are left of %d", left, len(o.first))
			}
		})
	}
}

func TestUserOutlivesASpareThatDoesNotStart(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 2, server("api", anyPort, "")+server("db", anyPort, "dep.api.address.http", `depends_on = ["api"]`, "state {}"), `api = ["n1"], db = ["n2"]`)
	o.stalled = "api"
	o.Down("n1")
	o.pass(time.Hour)
	o.expect("api@n2 db@n2", "")
	o.stalled = ""
	o.pass(time.Hour, "n1")
	o.expect("api@n1 db@n2", "")
	o.expectSettled()
}

func TestUserTurnsToTheInstanceThatIsLeft(t *testing.T) {
	t.Parallel()
	api := server("api", anyPort, "", "instances = 2", `constraint { expression = node.name != "n3" }`)
	o := newOutage(t, 3, api+server("web", anyPort, "dep.api.host", `depends_on = ["api"]`), `web = ["n3"]`)
	o.Down("n1")
	o.pass(time.Second)
	o.expect("api@n1 api@n2 web@n3", "")
	o.pass(time.Hour)
	o.expectSettled()
	if got := o.Command("web"); !strings.HasSuffix(got, "10.0.0.2") {
		t.Errorf("web runs %q", got)
	}
}

// A deployment does not wait for a lost instance. The old version there serves until the new one does.
func TestDeployWhileAnInstanceIsLost(t *testing.T) {
	t.Parallel()
	model := server("api", anyPort, "", "instances = 2") + server("web", anyPort, addressesOf("api"), `depends_on = ["api"]`)
	o := newOutage(t, 2, model, `web = ["n2"]`)
	o.Down("n1")
	o.Run(strings.ReplaceAll(model, `"run"`, `"run2"`))
	o.stalled = "api"
	o.pass(time.Hour, "n1")
	o.expect("api@n1 api@n2 web@n2", "api@n2 web@n2")
	o.stalled = ""
	o.pass(0)
	o.expect("api@n1 api@n2 web@n2", "api@n1 api@n2 web@n2")
}

func TestSiteReturnsFromItsSecondSpare(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 3, server("site", "80", ""), `site = ["n1"]`)
	for range 2 {
		o.Down(o.S.NodeName(o.Instance("site").Node))
		o.pass(time.Hour)
	}
	o.pass(time.Hour, "n1")
	o.expect("site@n1", "")
}

func TestTakenFixedPortHoldsUpNoRepair(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 2, server("a", "80", "")+server("b", "80", "")+server("c", anyPort, ""), `a = ["n1"], b = ["n2"], c = ["n1"]`)
	o.Down("n1")
	o.pass(time.Hour)
	o.expect("a@n1 b@n2 c@n2", "")
}

func TestReturnWhileADependencyIsLost(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 2, server("db", anyPort, "", onlyOn("n1"))+server("web", anyPort, "", `depends_on = ["db"]`, onlyOn("n2")), "")
	o.Down("n1")
	o.Down("n2")
	o.pass(time.Hour, "n2")
	o.expect("db@n1 web@n2", "")
	if web := o.Instance("web"); web.Phase != state.Active || !state.MissesOthers(o.S, web) {
		t.Errorf("web is %s, and misses others: %t", web.Phase, state.MissesOthers(o.S, web))
	}
	if o.pass(time.Hour, "n1"); state.MissesOthers(o.S, o.Instance("web")) {
		t.Error("web misses others although all are back")
	}
}

func TestOnlyPeersAreReachedBeforeTheyAreHealthy(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	linkedTo := func(name, other string) string { return server(name, anyPort, "", `connects_to = ["`+other+`"]`) }
	c.Deploy(linkedTo("kv", "kv") + linkedTo("a", "b") + linkedTo("b", "a") + linkedTo("client", "kv"))
	for range 2 {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	for _, r := range c.S.SystemInstances("default") {
		reached := len(reconcile.Addresses(c.S, r.Node, r.Spec.Ports, nil, nil, modeltest.Epoch)[0].Instances) > 0
		if r.Phase != state.Starting || reached == (r.Service == "client") {
			t.Errorf("%s is %s, and reached: %t", r.Service, r.Phase, reached)
		}
	}
}
