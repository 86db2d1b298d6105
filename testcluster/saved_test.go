//go:build linux

package testcluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestModelsAndSecretsAsSaved(t *testing.T) {
	c := real(t, 1)
	n, ctx := c.Node(0), t.Context()
	request := func(save func(string) []byte) api.PlanRequest {
		return api.PlanRequest{System: api.DefaultSystem, Files: map[string][]byte{
			"a.hcl":                save("variable \"v\" {}\nlocals {\n text = <<E\nü ${var.v}\nE\n}\n"),
			"a.auto.vars.hcl.json": save("{\"v\": 1}\n"),
			"a.inventory.json":     save("[]\n"),
			"b.hcl.json":           save(`{"service": {"b": {"type": "job", "run": {"command": ["echo", "${local.text}"]}}}}`),
		}}
	}
	want, err := n.API().Plan(ctx, request(func(text string) []byte { return []byte(text) }))
	succeeded(t, err)
	savedAs := func(form string) api.PlanRequest {
		return request(func(text string) []byte { return testkit.AsSaved(text)[form] })
	}
	reply, err := n.API().Deploy(ctx, api.DeployRequest{PlanRequest: savedAs("UTF-16"), Proposal: "p", Base: want.Base, Digest: want.Digest})
	succeeded(t, err)
	c.AwaitSettled(smokeTimeout, reply.Generation)
	for form := range testkit.AsSaved("") {
		if got, err := n.API().Plan(ctx, savedAs(form)); err != nil || !got.Empty {
			t.Errorf("%s: %+v, %v", form, got, err)
		}
	}

	const value = "\ufeffsesame\r\n"
	dir := writeModel(t, map[string]string{"password": value}, nil)
	if r := n.CLI(ctx, "secret", "set", "pw", "--file", dir+"/password"); r.Code != 0 || !strings.Contains(r.Stderr, "byte order mark") {
		t.Errorf("secret set: %+v", r)
	}
	if r := n.CLI(ctx, "secret", "show", "pw", "--reveal"); r.Stdout != value {
		t.Errorf("secret show: %+v", r)
	}
}

// TestLogsKeepABurst_Long reads through one node what a service wrote on another. The first has a small allowance, and was asked to change its name.
func TestLogsKeepABurst_Long(t *testing.T) {
	const lines, width = 100_000, 200 // more than one file holds
	c := real(t, 2)
	other, n := c.Node(0), c.Node(1)
	n.KillAgent()
	n.Start(WithArgs("--service-log-burst", "100", "--service-log-rate", "1", "--name", "another"))
	if r := n.CLI(t.Context(), "events"); !strings.Contains(r.Stdout, "not renamed to another: it keeps the name "+n.Name) {
		t.Errorf("events: %+v", r)
	}
	c.AwaitMembers(2)
	job := func(name string, on *Node) string {
		return fmt.Sprintf("service %q {\n type = \"job\"\n constraint { expression = node.name == %q }\n run { command = [\"seq\", \"-f\", \"%%%d.0f\", %d] }\n}\n", name, on.Name, width, lines)
	}
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"s.hcl": job("whole", other) + job("cut", n)}, nil)))
	read := 0
	for l, err := range n.API().Logs(t.Context(), api.LogQuery{Service: "whole", Tail: -1}) {
		if l.Stream == "keeper" {
			continue
		}
		if read++; err != nil || l.Text != fmt.Sprintf("%*d", width, read) {
			t.Fatalf("line %d: %+v, %v", read, l, err)
		}
	}
	if read != lines {
		t.Errorf("%d of %d lines", read, lines)
	}
	if r := other.CLI(t.Context(), "logs", "cut", "--tail", "5"); !strings.Contains(r.Stdout, "more than 1 a second after a burst of 100 ") {
		t.Errorf("logs: %+v", r)
	}
}
