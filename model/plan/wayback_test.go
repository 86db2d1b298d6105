package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

func nextSecret(s *state.State, name string) state.SetSecret {
	number := s.Secrets.At("default/" + name).NextNumber()
	return state.SetSecret{System: "default", Name: name, Version: state.SecretVersion{Number: number, Box: fmt.Append(nil, s.Index), Readers: map[string][]byte{}}}
}

// bringing returns the commands of a deploy with new values for some secrets.
func bringing(t *testing.T, c *modeltest.Cluster, names ...string) []state.Command {
	t.Helper()
	const text = "service \"web\" {\n type = \"process\"\n run {\n command = [\"web\"]\n env = { P = secret.db }\n}\n}\n"
	d, then := diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch}, c.S
	for _, name := range names {
		set := nextSecret(c.S, name)
		for id := range c.S.Nodes.All() {
			set.Version.Readers[id] = []byte("key")
		}
		d.Secrets = append(d.Secrets, set)
		then, _ = state.Apply(then, then.Index+1, []state.Command{set})
	}
	m, diags := plan.Compose{State: then, System: "default", Model: modeltest.Parse(t, text)}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return diff.Diff(then, "default", m).Commands(d)
}

func TestFailedDeployTakesItsSecretsBack(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Must(bringing(t, c, "db")...)
	c.Settle()
	first := c.Keys()
	endsWith := func(when string, want uint64) {
		t.Helper()
		c.Decide()
		c.Settle()
		db := c.S.Secrets.At("default/db")
		if v := db.Newest(); v.Number != want || v.Box == nil || db.OnTrial || c.Instance("web").Spec.Secrets["db"] != want || c.S.Secrets.Has("default/added") {
			t.Fatalf("%s: %+v among %d secrets, want only version %d", when, db, c.S.Secrets.Len(), want)
		}
	}

	c.Must(bringing(t, c, "db", "added")...)
	c.Fail("web")
	endsWith("after a failure", 1)

	for range 3 {
		c.Must(bringing(t, c, "db")...)
	}
	c.Must(state.Abort{Proposal: "a", System: "default", By: "ann"})
	endsWith("after an abort of deploys that replaced each other", 1)
	if !slices.Equal(c.Keys(), first) {
		t.Error("the instance with the old value was replaced")
	}

	c.Must(bringing(t, c, "db")...)
	endsWith("after a deploy that worked", 6)

	c.Must(bringing(t, c, "db")...)
	late := bringing(t, c, "added", "db")
	byHand := nextSecret(c.S, "db")
	byHand.Version.Box, byHand.Version.Readers = []byte("by hand"), c.S.Secrets.At("default/db").Newest().Readers
	c.Must(byHand)
	if res := c.Apply(late...); res[len(res)-1].Code != state.ErrStale || c.S.Secrets.Has("default/added") {
		t.Fatalf("a deploy that was planned before a secret changed: %+v", res)
	}
	c.Fail("web")
	endsWith("after a person has set it meanwhile", 8)
}

func clientOfImage(command string) string {
	return volumeService("tables") + volumeService("read") + imageService("db", mounting("tables", "")+mounting("read", "read_only = true")) +
		imageService("web", fmt.Sprintf("depends_on = [\"db\"]\nrun { command = [%q] }", command))
}

func TestWayBackHasDataBehindDependencies(t *testing.T) {
	t.Parallel()
	c := imageCluster(t, clientOfImage("1"))
	deployImages(t, c, clientOfImage("2"))
	c.AddSnapshot("tables", state.Snapshot{ID: "before", Before: 2})
	c.Advance(c.Instance("web"))
	c.AddSnapshot("tables", state.Snapshot{ID: "migrated"})
	c.Fail("web")
	c.Decide()
	c.Settle()
	back, ok := timelines.WayBackOf(c.S, "default", 2)
	returns, _ := timelines.ChooseReturns(c.S, "default", c.Intent(1))
	if !ok || back.Generation != 1 || fmt.Sprint(back.Services) != "[tables]" || len(returns) != 1 || returns[0].Snapshot != "before" {
		t.Errorf("the way back is %+v, with %+v", back, returns)
	}

	deployImages(t, c, clientOfImage("2"))
	c.AddSnapshot("tables", state.Snapshot{ID: "migrated", Before: 4})
	c.Advance(c.Instance("web"))
	c.Fail("web")
	c.Decide()
	c.Settle()
	if back, _ := timelines.WayBackOf(c.S, "default", 4); back.Generation != 1 {
		t.Errorf("after a second attempt, the way back is %+v", back)
	}
}

func TestWayBackNamesDataWithoutASnapshot(t *testing.T) {
	t.Parallel()
	c := imageCluster(t, clientOfImage("1"))
	deployImages(t, c, clientOfImage("2"))
	c.Advance(c.Instance("web"))
	c.Fail("web")
	c.Decide()
	if back, ok := timelines.WayBackOf(c.S, "default", 2); !ok || fmt.Sprint(back.Unsaved) != "[tables]" || back.Command() != "isonomia snapshots" {
		t.Errorf("the way back is %+v", back)
	}
}

func TestCheckKillsNoMigration(t *testing.T) {
	t.Parallel()
	c := imageCluster(t, clientOfImage("1"))
	for name, test := range map[string]struct {
		change func(*state.InstanceSpec)
		want   time.Duration
	}{
		"a client of a database": {func(*state.InstanceSpec) {}, 30 * time.Minute},
		"own data":               {func(r *state.InstanceSpec) { r.DependsOn, r.Managed = nil, true }, 30 * time.Minute},
		"a first deploy":         {func(r *state.InstanceSpec) { r.System, r.Managed = "new", true }, 2 * time.Minute},
		"no data":                {func(r *state.InstanceSpec) { r.DependsOn = nil }, 40 * time.Second},
		"no container":           {func(r *state.InstanceSpec) { r.Spec.Launch.Container.Enabled = false }, 40 * time.Second},
		"a written deadline":     {func(r *state.InstanceSpec) { r.Spec.StartWait = time.Second }, time.Second},
	} {
		r := c.Instance("web").InstanceSpec
		r.Spec.Launch.Container.Enabled = true
		test.change(&r)
		if got := plan.StartPatience(c.S, r, &state.HealthSpec{Retries: 20, Interval: 2 * time.Second}); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}
