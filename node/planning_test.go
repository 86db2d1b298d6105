package node

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A plan can be deployed after other plans were made, but not after State has overtaken it.
func TestPlanHoldsUntilOvertaken(t *testing.T) {
	t.Parallel()
	leader := startNode(t, "n1", nil)
	other := startNode(t, "n2", leader)
	request := func(model string) api.PlanRequest {
		return api.PlanRequest{Kind: "deploy", Files: map[string][]byte{"services.hcl": []byte(model)}}
	}
	plan := func(req api.PlanRequest) api.DeployRequest {
		p, err := other.Plan(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return api.DeployRequest{PlanRequest: req, Proposal: rand.Text(), Base: p.Base, Digest: p.Digest}
	}
	const first = `service "a" { type = "echo" }` + "\n"
	other.deploy(first, nil)

	wanted := plan(request(first + `service "b" { type = "echo" }`))
	plan(request(first + `service "c" { type = "echo" }`))
	if _, err := other.Deploy(t.Context(), wanted); err != nil {
		t.Fatalf("after another person's plan: %v", err)
	}
	other.settled()
	if s := other.fsm.State(); len(s.ServiceInstances("default", "b")) != 1 || len(s.ServiceInstances("default", "c")) != 0 {
		t.Errorf("deployed is %+v", s.SystemInstances("default"))
	}

	overtaken := plan(request(first + `service "d" { type = "echo" }` + "\n" + `distribution { pin = { d = ["n2"] } }`))
	if _, err := leader.Drain(t.Context(), api.DrainRequest{Node: "n2"}); err != nil {
		t.Fatal(err)
	}
	if _, err := other.Deploy(t.Context(), overtaken); err == nil {
		t.Error("a plan for a node that was drained since is deployed")
	}

	_, err := other.Plan(t.Context(), request(`service "a" { type = "ech" }`))
	if api.CodeOf(err) != api.CodeInvalidModel {
		t.Errorf("a wrong model: %v", err)
	}
}

// The command of 85000fe does not parse a model that the node calls self-contained, so the node must not say that of one with a package.
func TestSelfContainedModels(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	padding := strings.Repeat("# a comment\n", 2000)
	var packages map[string]string
	plan := func(model string, parseOnly bool) (api.Plan, error) {
		return n.Plan(t.Context(), api.PlanRequest{Kind: "deploy", ParseOnly: parseOnly, Packages: packages,
			Files: map[string][]byte{"services.hcl": []byte(model + "\n" + padding)}})
	}
	if p, err := plan(`service "a" { type = "echo" }`, false); err != nil || !p.SelfContained {
		t.Errorf("a model without packages: %+v, %v", p, err)
	}
	packaged := "service \"a\" {\n type = \"process\"\n package = \"./a\"\n run { command = [\"./a\"] }\n}"
	packages = map[string]string{"a": putSource(t, n.Node, map[string]string{"a": "#!/bin/sh"})}
	if p, err := plan(packaged, false); err != nil || p.SelfContained {
		t.Errorf("a model with a package: %+v, %v", p, err)
	}
	if p, err := plan(packaged, true); err != nil || p.SelfContained || p.Digest != "" {
		t.Errorf("only parsed: %+v, %v", p, err)
	}
}
