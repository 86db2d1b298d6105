package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
)

// TestScreenTellsTheTruth_Long follows a system that is not the default one through the death of a node and a power failure.
func TestScreenTellsTheTruth_Long(t *testing.T) {
	c := real(t, 3, WithoutRule(RuleState)) // it ends without a quorum
	c.AwaitVoters(3)
	n1 := c.Node(0)
	shows := func(command string, parts ...string) {
		t.Helper()
		r := cli(t, n1, strings.Fields(command)...)
		deployed(t, r)
		for _, part := range parts {
			if !strings.Contains(r.Stdout+r.Stderr, part) {
				t.Errorf("%s does not say %q:\n%s%s", command, part, r.Stdout, r.Stderr)
			}
		}
	}
	awaitProblems := func(want ...string) {
		t.Helper()
		Await(t, "the problems", smokeTimeout, func() error {
			var all api.Overview
			if err := n1.Query(t.Context(), &all, "status", "--all"); err != nil {
				return err
			}
			if !slices.EqualFunc(all.Problems, want, func(p api.Problem, code string) bool { return p.Code == code }) {
				return fmt.Errorf("%+v", all.Problems)
			}
			return nil
		})
	}
	m := Model{Services: []Service{{Name: "web", Instances: "3", Modes: []string{"print=1"}}}}
	deployed(t, n1.Deploy(m, "--system", "shop"))
	awaitProblems("recovery_key_unconfirmed")
	deployed(t, cli(t, c.Node(0), "recovery-key", filepath.Join(t.TempDir(), "kept")))
	awaitProblems()
	shows("whatif down n3", "The quorum would hold")
	shows("whatif down n2 n3", "The quorum would be lost", "the instance keeps serving")
	shows("whatif down n1 n2 n3", "If n1, n2 and n3 die: web is down")
	shows("status --system shop", "If a node dies: no service goes down")

	plan := "plan --system shop " + m.WithVersion("2").Write(t)
	shows(plan, "without an interruption: web")
	if r := cli(t, n1, strings.Fields(plan)...); strings.Contains(r.Stdout, " dies") {
		t.Errorf("a plan that keeps the protection repeats it:\n%s", r.Stdout)
	}
	shows("plan --system shop "+Model{Services: []Service{{Name: "web", Modes: []string{"print=1"}}}}.Write(t), "dies: web is down")
	succeeded(t, os.WriteFile(filepath.Join(c.Node(1).DataDir(), "state", "shop", "web", "cache"), nil, 0o600))
	shows(plan, "Interrupted: web (it has files")

	c.Node(2).PowerOff()
	awaitProblems("quorum_at_risk", "node_down", "instances_missing")
	shows("status --system shop", ", 1 problem;", "Deployed ", "warning   n3 is down", "- web has 2 of 3 instances", "- 2 of 3 voters")

	Await(t, "the journal", smokeTimeout, func() error {
		s, err := journal.File(filepath.Join(n1.DataDir(), "journal.state")).Read()
		if err == nil && !s.Systems.Has("shop") {
			return fmt.Errorf("it ends at entry %d", s.Index)
		}
		return err
	})
	c.Node(1).PowerOff()
	n1.PowerOff()
	n1.PowerOn()
	Await(t, "the agent", smokeTimeout, func() error { _, err := n1.API().Version(t.Context()); return err })
	shows("status --stale --system shop", "web", "as this node knew it", "reaches 1 of 3 voters")
	shows("members", "n3", "no leader answers")
	shows("ports", "web", "no leader answers")
	shows("secret list", "cannot be sure")
	shows("logs web --system shop", "web@n1", "lines from n2, n3 are missing")
}
