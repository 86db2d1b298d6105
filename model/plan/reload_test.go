package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func tuned(settings string) string { return pgOn("n1", "replicas = 1\nsettings = { "+settings+" }") }

func newTunedCluster(t *testing.T) pgCluster {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated(`settings = { work_mem = "1MB" }`)
	return c
}

// workMem checks the value in the primary's spec, and the one that standbys get.
func (c pgCluster) workMem(primary, standby string) {
	c.t.Helper()
	server, _ := reconcile.ReplicatedServer(c.S, modeltest.Server)
	if p, s := c.Instance("pg").Spec.Settings["work_mem"], server.Spec.Settings["work_mem"]; p != primary || s != standby {
		c.t.Fatalf("the primary has %q and standbys %q, want %q and %q", p, s, primary, standby)
	}
}

// reloadsNext reports whether the primary's node would reload now.
func (c pgCluster) reloadsNext() bool {
	r := c.Instance("pg")
	own := reconcile.Own{Leased: true, Processes: map[string]reconcile.Process{r.Key: {Running: true}}, Promised: map[string]bool{modeltest.Server: true}}
	steps, _ := reconcile.Next(c.S, r.Node, own, modeltest.Epoch)
	return slices.ContainsFunc(steps, func(st reconcile.Step) bool { return st.Kind == reconcile.StepReload })
}

func TestWhichSettingsAreReloaded(t *testing.T) {
	c := newTunedCluster(t)
	c.Must(state.SetSecret{System: "default", Name: "key", Version: state.SecretVersion{Number: 1, Box: []byte("box")}})
	for settings, want := range map[string]string{
		`work_mem = "2MB"`:                          "change: [setting work_mem is reloaded, without a restart]",
		``:                                          "change: [setting work_mem is reloaded, without a restart]",
		`work_mem = "1MB", TimeZone = "CET"`:        "change: [setting timezone is reloaded, without a restart]",
		`work_mem = "2MB", max_connections = 50`:    "restart: [setting max_connections changed, which needs a restart setting work_mem changed]",
		`work_mem = "1MB", "auto_explain.x" = 1`:    "restart: [setting auto_explain.x changed, which needs a restart]",
		`work_mem = "1MB", ssl_cert_file = "/cert"`: "restart: [setting ssl_cert_file changed, which needs a restart]",
		`work_mem = secret.key`:                     "restart: [setting work_mem changed, which needs a restart secret key changed]",
	} {
		changes := c.Plan(tuned(settings)).Changes
		i := slices.IndexFunc(changes, func(c diff.Change) bool { return c.Service == "pg" })
		if got := fmt.Sprintf("%s: %s", changes[i].Action, changes[i].Reasons); got != want || changes[i].Action == diff.ActChange && len(changes) > 1 {
			t.Errorf("%s: %+v, want %s", settings, changes, want)
		}
	}
	if c.Plan(tuned(`work_mem = "2MB"`)).Digest == c.Plan(tuned(`work_mem = "3MB"`)).Digest {
		t.Error("the approval of one value holds for another")
	}
	c.Run(tuned(`search_path = "a,${secret.key}"`))
	c.says(c.Plan(tuned(`search_path = "b,${secret.key}"`)).Changes, "search_path changed, which needs a restart")
}

func TestDeploymentAwaitsTheReload(t *testing.T) {
	c := newTunedCluster(t)
	keys := c.Keys()
	c.Deploy(tuned(`work_mem = "2MB"`))
	first := c.Instance("pg")
	c.Deploy(tuned(`work_mem = "3MB"`))
	c.Unchanged(tuned(`work_mem = "3MB"`))
	if v := c.Reloaded(first, ""); v.Code == state.OK {
		t.Error("a late report counts for newer settings")
	}
	c.says(state.CanSettle(c.S, "default"), "pg on n1 has to reload")
	if c.workMem("3MB", "1MB"); !c.reloadsNext() {
		t.Error("its node does nothing")
	}
	c.Settle()
	if c.workMem("3MB", "3MB"); c.reloadsNext() || !slices.Equal(keys, c.Keys()) {
		t.Errorf("it reloads again, or restarted: %v", c.Keys())
	}
	g, _ := c.S.Generation("default", first.Reloading.Generation)
	changes, _ := plan.ChangesOf(c.S, g)
	c.says(changes, "work_mem is reloaded")
	c.Fenced("n1")
	c.Promote("n2")
	c.adapts("n2")
	c.workMem("3MB", "3MB")
}

func TestRefusedReloadChangesNothing(t *testing.T) {
	c := newTunedCluster(t)
	keys := c.Keys()
	c.Deploy(tuned(`work_mem = "lots"`) + modeltest.Service("other", ""))
	failing := c.S.Systems.At("default").Intent
	c.Advance(c.Instance("other"))
	c.Reloaded(c.Instance("pg"), "invalid value")
	c.says(state.CanStart(c.S, c.Instance("other")), "not prepared")
	if c.workMem("lots", "1MB"); c.reloadsNext() {
		t.Error("its node goes on trying")
	}
	c.Decide()
	c.says(c.Intent(failing), string(state.RolledBack), "pg on n1: invalid value")

	c.Reloaded(c.Instance("pg"), "disk full") // the rollback has nothing to go back to
	c.Decide()
	c.says(c.Intent(failing+1), string(state.Stuck), "disk full")
	c.says(c.Plan(tuned(`work_mem = "1MB"`)).Changes, "retry", "disk full")
	_, memory, _ := reconcile.Decide(c.S, c.View(0), reconcile.Memory{}, modeltest.Epoch)
	retry, _, _ := reconcile.Decide(c.S, c.View(0), memory, modeltest.Epoch.Add(time.Minute))
	c.Must(retry...)
	c.Settle()
	if c.workMem("1MB", "1MB"); !slices.Equal(keys, c.Keys()) {
		t.Errorf("it restarted: %v", c.Keys())
	}
}

func TestRollbackBringsReloadedSettingsBack(t *testing.T) {
	c := newTunedCluster(t)
	keys, first := c.Keys(), c.S.Systems.At("default").Intent
	c.Run(tuned(`work_mem = "2MB"`))
	c.Run(tuned(``))
	c.rollBack(first + 1)
	c.workMem("2MB", "2MB")

	c.Deploy(tuned(`work_mem = "4MB"`) + modeltest.Service("other", ""))
	c.Advance(c.Instance("pg"))
	c.Fail("other")
	c.Decide()
	c.workMem("2MB", "4MB")
	c.Settle()

	c.Deploy(tuned(`max_connections = 50`))
	c.Deploy(tuned(`work_mem = "5MB"`)) // the server still runs
	c.workMem("5MB", "2MB")
	if c.Settle(); !slices.Equal(keys, c.Keys()) {
		t.Fatalf("it restarted: %v", c.Keys())
	}

	last := c.S.Systems.At("default").Intent
	for intent, want := range map[uint64]string{first: "1MB", first + 2: "", last: "5MB"} { // all had the same key
		c.Run(tuned(`max_connections = 50`))
		c.rollBack(intent)
		c.workMem(want, want)
	}
}

func TestStoppedServerIsReplacedToCheckItsSettings(t *testing.T) {
	c := newTunedCluster(t)
	key := c.Instance("pg").Key
	m, _ := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, tuned(`work_mem = "1MB"`)), Halt: map[string]bool{"pg": true, "db": true, "web": true}}.Run()
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "stop", Kind: state.KindStop, Intent: c.S.Systems.At("default").Intent})...)
	c.Settle()
	if c.Deploy(tuned(`work_mem = "lots"`)); c.Instance("pg").Key == key {
		t.Error("nothing would check the value")
	}
}
