package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func site(service, more string) string {
	return modeltest.Service(service, `port "http" {}`) + fmt.Sprintf("ingress \"shop.test\" {\n service = %q\n%s\n}\n", service, more)
}

func publishing(t *testing.T, model string) *modeltest.Cluster {
	t.Helper()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(model)
	return c
}

// backendInForce returns the service that gets the requests; "" = none.
func backendInForce(c *modeltest.Cluster) string {
	if all := c.S.Systems.At("default").Ingresses(); len(all) > 0 {
		return all[0].Backends()[0].Service
	}
	return ""
}

func planStaging(t *testing.T, c *modeltest.Cluster, model string) ([]state.Command, config.Diagnostics) {
	t.Helper()
	m, diags := plan.Compose{State: c.S, System: "staging", Model: modeltest.Parse(t, model)}.Run()
	return diff.Diff(c.S, "staging", m).Commands(diff.Draft{ID: fmt.Sprint("staging", c.Index), Kind: state.KindDeploy}), diags
}

func TestIngressChangeRestartsNothing(t *testing.T) {
	t.Parallel()
	const job = "service \"seed\" {\n type = \"job\"\n run { command = [\"seed\"] }\n}\n"
	c := publishing(t, site("web", ""))
	c.Unchanged(site("web", ""))
	next := site("web", "hosts = [\"www.test\"]\nallow = [\"10.0.0.0/8\"]\ntls = \"off\"")
	if p := c.Plan(next); p.Empty() || len(p.Changes) > 0 || p.Digest == c.Plan(site("web", "")).Digest {
		t.Fatalf("%+v", p)
	}
	c.Run(next)
	if g, _ := c.S.Generation("default", 2); fmt.Sprint(g.Ingress) != "[{change shop.test [allow of / changed also www.test tls changed]}]" {
		t.Errorf("history: %v", g.Ingress)
	}
	c.Back(1)
	c.Settle()
	c.Unchanged(site("web", ""))
	for i, model := range []string{site("web", ""), next} {
		m, _ := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, model+job)}.Deployment()
		p := diff.Diff(c.S, "default", m)
		if len(p.Added) != 1-i {
			t.Errorf("deployment %d: the job runs %d times", i, len(p.Added))
		}
		c.Must(p.Commands(diff.Draft{ID: model, Kind: state.KindDeploy})...)
		c.Settle()
	}
	if m, _ := (plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, next), Excluded: []string{"web"}}).Run(); len(m.Ingresses) > 0 {
		t.Error("the ingress outlives its only service")
	}
}

func TestIngressSwitchesWhenAllIsUp(t *testing.T) {
	t.Parallel()
	c := publishing(t, site("web", ""))
	next := site("next", "") + modeltest.Service("worker", "")
	for _, fails := range []bool{true, false} {
		c.Deploy(next)
		c.Advance(c.Instance("worker"))
		for range 4 {
			c.Advance(c.Instance("next"))
		}
		why := state.CanStop(c.S, c.S.ServiceInstances("default", "web")[0])
		if !c.Instance("next").Serves() || backendInForce(c) != "web" || !strings.Contains(why, "serves shop.test") {
			t.Fatalf("requests go to %s; web waits for %q", backendInForce(c), why)
		}
		want := "next"
		if fails {
			c.Fail("worker")
			c.Decide()
			want = "web"
		}
		if c.Settle(); backendInForce(c) != want {
			t.Fatalf("requests go to %s, want %s", backendInForce(c), want)
		}
	}
	c.Deploy(site("next", `allow = ["::1"]`) + modeltest.Service("slow", ""))
	if len(c.S.Systems.At("default").Ingresses()[0].Paths[0].Allow) == 0 {
		t.Error("an allow list waits for the deployment")
	}
}

func TestIngressDoesNotKeepAServiceInTheWay(t *testing.T) {
	t.Parallel()
	fixed := func(service string) string {
		return strings.Replace(site(service, ""), "{}", "{ assign = 9000 }", 1) + modeltest.Pin(service+` = ["n1"]`)
	}
	c := publishing(t, fixed("web"))
	if c.Run(fixed("next")); backendInForce(c) != "next" {
		t.Errorf("requests go to %s", backendInForce(c))
	}
}

func TestIngressHostHasOneSystem(t *testing.T) {
	t.Parallel()
	const claim, refusal = `ingress "SHOP.test" { redirect = "https://a.test" }`, "host shop.test belongs to system "
	c := publishing(t, modeltest.Service("web", ""))
	raced, _ := planStaging(t, c, claim)
	c.Run(site("web", ""))
	if res := c.Apply(raced...); res[len(res)-1].Message != refusal+"default" {
		t.Errorf("a race: %+v", res)
	}
	c.Deploy(modeltest.Service("web", ""))
	if _, diags := planStaging(t, c, claim); !strings.Contains(diags.Error(), refusal+"default") {
		t.Errorf("while a rollback may need the host: %v", diags)
	}
	c.Settle()
	free, _ := planStaging(t, c, claim)
	c.Must(free...)
	if _, diags := plan.ComposeRollback(c.S, "default", 2, nil); !strings.Contains(diags.Error(), refusal+"staging") {
		t.Errorf("a rollback: %v", diags)
	}
}

func TestOneSystemApprovesHosts(t *testing.T) {
	t.Parallel()
	approving := func(host string) string {
		return modeltest.Service("web", `port "http" {}`) + "ingress \"" + host + "\" {\n service = \"web\"\n approve_hosts = \"/check\"\n}\n"
	}
	c := publishing(t, approving("shop.test"))
	if _, diags := planStaging(t, c, approving("staging.test")); !strings.Contains(diags.Error(), "can have approve_hosts, and system default has it") {
		t.Errorf("a second system: %v", diags)
	}
	if _, diags := planStaging(t, c, strings.Replace(approving("staging.test"), "/check", "", 1)); diags.HasErrors() {
		t.Errorf("with an empty path: %v", diags)
	}
}

func TestRedirectToAnotherSystemsUncertifiedHostWarns(t *testing.T) {
	t.Parallel()
	s := *publishing(t, site("web", "")).S
	model := modeltest.Parse(t, `ingress "old.test" { redirect = "https://shop.test/new" }`)
	for chain, want := range map[string]bool{"": true, "issued": false} {
		s.Certificates = s.Certificates.Set("shop.test", state.Certificate{Host: "shop.test", Issued: state.IssuedCertificate{Chain: chain}})
		m, diags := plan.Compose{State: &s, System: "staging", Model: model}.Run()
		warnings := fmt.Sprint(diff.Diff(&s, "staging", m).Warnings)
		if diags.HasErrors() || strings.Contains(warnings, "shop.test of system default, which has no certificate") != want {
			t.Errorf("with the chain %q: %v %v", chain, warnings, diags)
		}
	}
}

func TestIngressAndFixedPorts(t *testing.T) {
	t.Parallel()
	const refusal = "both need port 80 on n1"
	nginx := modeltest.Service("nginx", `port "http" { assign = 80 }`)
	pinned := nginx + modeltest.Pin(`nginx = ["n1"]`)
	c := publishing(t, pinned)
	if _, diags := c.Compose(pinned + site("web", "")); !strings.Contains(diags.Error(), refusal) {
		t.Errorf("in one system: %v", diags)
	}
	c.Run(site("web", "")) // gives the port up
	if _, diags := planStaging(t, c, pinned); !strings.Contains(diags.Error(), refusal) {
		t.Errorf("in another system: %v", diags)
	}
	if c.Back(1); backendInForce(c) != "" {
		t.Error("the ingress keeps the port that nginx needs")
	}
	c.Settle()
	c.Run(nginx + site("web", `nodes = ["n2"]`))
	c.Drain("n1", true)
	c.Decide()
	if held := c.S.NumberHolders("ports", 80, "id-n2"); len(held) > 0 {
		t.Errorf("moved onto the ingress: %v", held)
	}
}

func TestIngressSecretsAndMaintenance(t *testing.T) {
	t.Parallel()
	c, guarded := publishing(t, site("web", "")), site("web", "basic_auth = { ann = secret.ann }\nnodes = [\"n2\"]")
	if _, diags := c.Compose(guarded); !strings.Contains(diags.Error(), `secret "ann" is not set`) {
		t.Error(diags)
	}
	c.Must(state.SetSecret{System: "default", Name: "ann", Version: state.SecretVersion{Number: 1, Box: []byte("box")}},
		state.SetMaintenance{System: "default", Hosts: []string{"shop.test"}, On: true})
	c.Run(guarded)
	if missing := state.UnsealedIngressSecrets(c.S); len(missing) != 1 || missing[0].Node != "id-n2" {
		t.Errorf("seals: %+v", missing)
	}
	if res := c.Apply(state.RemoveSecret{System: "default", Name: "ann"}); res[0].Code != state.ErrConflict {
		t.Errorf("a used secret is removed: %+v", res)
	}
	var on []bool
	for _, more := range []string{"", "maintenance = true", ""} {
		c.Run(site("web", more))
		sys := c.S.Systems.At("default")
		on = append(on, sys.InMaintenance(sys.Ingresses()[0]))
	}
	if !slices.Equal(on, []bool{true, true, false}) {
		t.Errorf("the switch should last until the model agrees with it: %v", on)
	}
}

func TestIngressUpstreamNeedsEachServingNode(t *testing.T) {
	t.Parallel()
	const outside = `path "/nas" { upstream = "http://nas.test" }`
	c := publishing(t, modeltest.Service("other", ""))
	c.Announce(state.AttrAllows, "upstream:nas.test", "n1")
	for _, option := range []string{outside, `forward_auth = "http://nas.test/verify"`} {
		if _, diags := planStaging(t, c, site("web", option)); !strings.Contains(fmt.Sprint(diags), "node n2 does not allow") {
			t.Error(option, diags)
		}
	}
	if _, diags := planStaging(t, c, site("web", "nodes = [\"n1\"]\n"+outside)); diags.HasErrors() {
		t.Error(diags)
	}
}

func TestIngressWithoutHairpinModeGetsNone(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	model := site("web", "")
	p := c.Plan(model)
	p.Ingresses[0].Hairpin = "" // as before release da9688d
	c.Must(p.Commands(diff.Draft{ID: "old", Kind: state.KindDeploy, Source: modeltest.Source(model), At: modeltest.Epoch})...)
	c.Settle()
	c.Unchanged(model)
}

func TestIngressLoginDoesNotWaitForTheVersionThatItGuards(t *testing.T) {
	t.Parallel()
	c := publishing(t, site("web", ""))
	next := site("web", `forward_auth = "login/"`) + modeltest.Service("login", `port "http" {}`)
	c.Must(c.Plan(next).Commands(diff.Draft{ID: "guard", Kind: state.KindDeploy})...)
	if c.S.Systems.At("default").Ingresses()[0].Paths[0].Auth == nil {
		t.Error("the site is open while the deployment runs")
	}
}

func TestIngressShowsNoOldFilesThatWerePrivate(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	compose := func(files, tree string) (diff.Manifest, config.Diagnostics) {
		text := fmt.Sprintf("service \"assets\" {\n type = \"package\"\n package = \"./a\"\n}\ningress \"a.example.org\" { files = %q }\n", files)
		return plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: map[string]string{"assets": tree}}.Run()
	}
	first, _ := compose("assets/dist", "old")
	c.Must(diff.Diff(c.S, "default", first).Commands(diff.Draft{ID: "first", Kind: state.KindDeploy})...)
	for change, refused := range map[[2]string]bool{{"assets", "new"}: true, {"assets", "old"}: false, {"assets/dist", "new"}: false} {
		if _, diags := compose(change[0], change[1]); diags.HasErrors() != refused {
			t.Error(change, diags)
		}
	}
}
