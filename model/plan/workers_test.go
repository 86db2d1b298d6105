package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// newWorkerCluster has the manager n1, and the worker n2 whose token names the given systems.
func newWorkerCluster(t *testing.T, systems ...string) pgCluster {
	c := newPGCluster(t, 1)
	joiner := state.Node{ID: "id-n2", Name: "n2", Host: "10.0.0.2", Attributes: c.S.Nodes.At("id-n1").Attributes, StateMax: state.StateVersion, Systems: []string{"default", "claimed"}}
	c.Must(state.CreateToken{Token: state.Token{ID: "w", Role: state.RoleWorker, Systems: systems, UsesLeft: 1, Expires: modeltest.Epoch}},
		state.Admit{Token: "w", Node: joiner, Now: modeltest.Epoch})
	if got := c.S.Nodes.At("id-n2").Systems; !slices.Equal(got, systems) {
		t.Fatalf("the worker is dedicated to %q, and its token names %q", got, systems)
	}
	c.Must(state.SetSecret{System: "default", Name: "s", Version: state.SecretVersion{Number: 1, Box: []byte("box")}})
	return c
}

const guardedSite = "ingress \"shop.test\" {\n redirect = \"https://example.com\"\n basic_auth = { staff = secret.s }\n}\n"

func TestDedicatedWorker(t *testing.T) {
	t.Parallel()
	model := modeltest.CarriedDatabase("replicas = 1\nstate { copies = 2 }") + guardedSite +
		modeltest.Service("front", "instances = \"all\"\nport \"http\" { assign = \"shared\" }") + modeltest.Pin(`pg = ["n1", "n2"], front = ["n1", "n2"]`)
	for system, gets := range map[string]bool{"default": true, "other": false} {
		c := newWorkerCluster(t, system)
		c.Run(model)
		c.Decide()
		snap := c.AddSnapshot("pg", state.Snapshot{ID: "one", Node: "id-n1", Holders: []string{"id-n1"}})
		trust := plan.TrustIn(config.ParseKnown, c.S)
		for what, got := range map[string]bool{
			"an instance":  strings.Contains(c.Where(), "@n2"),
			"a replica":    snapshots.Hosts(c.S, "id-n2", modeltest.Server),
			"a copy":       slices.Contains(trust.WantedHolders(snap), "id-n2"),
			"the key":      trust.Allows("id-n2", modeltest.Server, plan.HoldKey),
			"the ingress":  c.S.Nodes.At("id-n2").Serves("default", c.S.Systems.At("default").Ingresses()[0]),
			"its password": slices.ContainsFunc(state.UnsealedIngressSecrets(c.S), func(seal state.SecretSeal) bool { return seal.Node == "id-n2" }),
		} {
			if got != gets {
				t.Errorf("a worker for %s gets %s: %t", system, what, got)
			}
		}
		if gets {
			continue
		}
		port := state.Reservation{System: "default", Service: "front", Name: "http", Number: c.Instance("front").Spec.Ports["http"]}
		if len(reconcile.Upstreams(c.S, port)) == 0 || reconcile.Relays(c.S, "id-n2", port) {
			t.Error("the worker relays the shared port of another system")
		}
		for _, text := range []string{modeltest.Service("web", "") + modeltest.Pin(`web = ["n2"]`), strings.Replace(guardedSite, "{\n", "{\n nodes = [\"n2\"]\n", 1)} {
			if _, diags := c.Compose(text); !strings.Contains(diags.Text(modeltest.Source(text), 1000, false), "dedicated to other systems") {
				t.Errorf("%v:\n%s", diags, text)
			}
		}
		c.Fenced("n1")
		c.Decide()
		if strings.Contains(c.Where(), "@n2") {
			t.Errorf("after a failover: %s", c.Where())
		}
	}
}

func TestPlanSaysWhatAWorkerReceives(t *testing.T) {
	t.Parallel()
	warnings := func(c pgCluster, text string) string {
		said := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text)}.WorkerWarnings(c.MustCompose(text))
		first, _, _ := strings.Cut(strings.Join(said, "\n"), ";")
		return first
	}
	on := func(nodes string) string { return modeltest.Pin("app = [" + nodes + "]") }
	withSecret := programWith("", "env = { PASSWORD = secret.s }")
	for text, want := range map[string]string{
		withSecret + on(`"n2"`):                                    "the worker n2 will receive the secrets of app",
		withSecret + on(`"n1"`):                                    "",
		programWith("", "") + on(`"n2"`):                           "",
		programWith("state {}", "") + on(`"n1"`):                   "",
		programWith("state { copies = 2 }", "") + on(`"n1"`):       "",
		programWith("state { copies = 2 }", "") + on(`"n1", "n2"`): "the worker n2 will receive the data of app",
		guardedSite: "the worker n2 will receive the TLS key of shop.test and the basic_auth passwords of shop.test",
		strings.Replace(guardedSite, "{\n", "{\n nodes = [\"n1\"]\n", 1): "",
	} {
		c := newWorkerCluster(t)
		if got := warnings(c, text); got != want {
			t.Errorf("%q, want %q:\n%s", got, want, text)
		}
		c.Run(text)
		if got := warnings(c, text+modeltest.Service("more", "")); got != "" {
			t.Errorf("the next plan repeats %q", got)
		}
		if got := warnings(newWorkerCluster(t, "default"), text); got != "" {
			t.Errorf("with the system's own worker: %q", got)
		}
	}
	c := newWorkerCluster(t)
	c.Run(withSecret + on(`"n1"`))
	if got := warnings(c, withSecret); got != "the worker n2 can receive the secrets of app after a failover or a move" {
		t.Errorf("without the pin: %q", got)
	}
	if got := warnings(newWorkerCluster(t), modeltest.CarriedDatabase("replicas = 1")); !strings.Contains(got, "will receive the data of db, pg") {
		t.Errorf("with a replica: %q", got)
	}
}

func TestWorkerServesOnlyWhatMayRunOnIt(t *testing.T) {
	t.Parallel()
	site := func(rules, settings string) string {
		return modeltest.Service("web", modeltest.Port+"\n"+rules) + "ingress \"shop.test\" {\n basic_auth = { staff = secret.s }\n" + settings + "\n}\n"
	}
	role := func(operator, value string) string {
		return fmt.Sprintf("constraint {\n attribute = \"node.role\"\n operator = %q\n value = %q\n}", operator, value)
	}
	const toWeb, redirect = `service = "web"`, "redirect = \"https://example.com\"\n"
	for text, want := range map[string]bool{
		site("", toWeb): true,
		site("", toWeb) + modeltest.Pin(`web = ["n1"]`):                              false,
		site("", toWeb+"\nnodes = [\"n1\", \"n2\"]") + modeltest.Pin(`web = ["n1"]`): true,
		site(role("=", "manager"), toWeb):                                            false,
		site(role("!=", "manager"), toWeb):                                           true,
		site(role("=", "manager"), redirect):                                         true,
		site(role("=", "manager"), redirect+`belongs_to = ["web"]`):                  false,
	} {
		c := newWorkerCluster(t)
		c.Announce(state.AttrRole, state.RoleManager, "n2")
		c.Run(text)
		in := c.S.Systems.At("default").Ingresses()[0]
		getsPassword := slices.ContainsFunc(state.UnsealedIngressSecrets(c.S), func(seal state.SecretSeal) bool { return seal.Node == "id-n2" })
		if serves := c.S.Nodes.At("id-n2").Serves("default", in); serves != want || getsPassword != want || !c.S.Nodes.At("id-n1").Serves("default", in) {
			t.Errorf("the worker serves: %t, and gets the password: %t:\n%s", serves, getsPassword, text)
		}
		if later := (state.Node{ID: "id-n3", Name: "n3"}); !want && later.Serves("default", in) {
			t.Errorf("a new worker serves:\n%s", text)
		}
	}
}

func TestIngressOfAnEarlierReleaseKeepsItsWorkersUntilADeployment(t *testing.T) {
	t.Parallel()
	text := modeltest.Service("web", modeltest.Port) + "ingress \"shop.test\" {\n service = \"web\"\n}\n" + modeltest.Pin(`web = ["n1"]`)
	for system, isAffected := range map[string]bool{"default": true, "other": false} {
		c := newWorkerCluster(t, system)
		c.Run(text)
		c.S.Systems.At("default").WantedIngresses()[0].Workers = state.IngressWorkers{}
		if c.Decide(); c.S.Systems.At("default").WantedIngresses()[0].Workers.AreLimited {
			t.Errorf("with a worker for %s, the cluster changes the ingress by itself", system)
		}
		p := c.Plan(text)
		if warns := strings.Contains(strings.Join(p.Warnings, "\n"), "is not served by n2"); warns != isAffected || (len(p.IngressChanges) > 0) != isAffected {
			t.Errorf("with a worker for %s: %v, %q", system, p.IngressChanges, p.Warnings)
		}
	}
}

func TestAdmittedWorkerServesOnceItFits(t *testing.T) {
	t.Parallel()
	c := newWorkerCluster(t)
	c.Announce(state.AttrZone, "a", "n1")
	c.Announce(state.AttrZone, "b", "n2")
	c.Run(modeltest.Service("web", modeltest.Port+"\nconstraint {\n attribute = \"zone\"\n value = \"a\"\n}") + "ingress \"shop.test\" {\n service = \"web\"\n}\n")
	for _, zone := range []string{"b", "a", "b"} {
		c.Announce(state.AttrZone, zone, "n2")
		c.Decide()
		if serves := c.S.Nodes.At("id-n2").Serves("default", c.S.Systems.At("default").Ingresses()[0]); serves != (zone == "a") {
			t.Errorf("in zone %s, the worker serves: %t", zone, serves)
		}
	}
}
