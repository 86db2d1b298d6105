//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandsOutliveTheirTerminal_Long(t *testing.T) {
	c := real(t, 2)
	n := c.Node(0)
	slowToStop := func(name, node string) Service {
		return Service{Name: name, Pin: []string{node}, Exclusive: node == "n1", Modes: []string{"ignore-term"}, Run: "grace = \"700ms\"\n"}
	}
	deployed(t, n.Deploy(Model{Services: []Service{slowToStop("a", "n1"), slowToStop("b", "n1"), slowToStop("c", "n1"), slowToStop("web", "n2")}}))
	deployed(t, cli(t, n, "snapshot"))
	awaitText := func(want string, text func() string) {
		Await(t, want, smokeTimeout, func() error {
			if got := text(); !strings.Contains(got, want) {
				return fmt.Errorf("it is not in %q", got)
			}
			return nil
		})
	}
	for _, tc := range []struct{ command, begun, query, finished string }{
		{"restore", "a on n1 has", "audit", "restore c: done"},
		{"undeploy a --delete-state", "Accepted", "events", "state-deleted"},
		{"leave n2", "On n2", "events", "n2 has left"},
	} {
		task, err := n.Spawn([]string{"ISONOMIA_NODE=" + filepath.Join(dataDir, "api.sock")}, filepath.Join(binDir, "isonomia"), strings.Fields(tc.command+" --yes")...)
		succeeded(t, err)
		awaitText(tc.begun, task.Output)
		task.Stop()
		awaitText(tc.finished, func() string { return cli(t, n, tc.query, "--json").Stdout })
	}
	c.Node(1).AwaitExit(smokeTimeout)
}
