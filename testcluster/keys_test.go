package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestKeysAfterARemoval_Long removes the first node, which made the recovery key and holds copies.
func TestKeysAfterARemoval_Long(t *testing.T) {
	c := real(t, 3)
	first, n := c.Node(0), c.Node(1)
	awaitKeyProblem := func(want string) {
		t.Helper()
		Await(t, "the problem "+want, smokeTimeout, func() error {
			s, err := n.Status()
			got := ""
			for _, p := range s.Problems {
				if strings.HasPrefix(p.Code, "recovery_key") {
					got += p.Code
				}
			}
			if err == nil && got != want {
				err = fmt.Errorf("%+v", s.Problems)
			}
			return err
		})
	}
	awaitKeyProblem("recovery_key_unconfirmed")
	deployed(t, n.Deploy(Model{Services: []Service{{Name: "web", Exclusive: true, Copies: 3, Pin: []string{n.Name}}}}))
	deployed(t, cli(t, n, "exec", "web", "--", "sh", "-c", "echo before > $STATE_DIRECTORY/note"))
	deployed(t, cli(t, n, "snapshot", "web"))

	kept := filepath.Join(t.TempDir(), "kept")
	succeeded(t, os.Rename(filepath.Join(first.DataDir(), "recovery.key"), kept))
	deployed(t, cli(t, n, "recovery-key", "--confirm", kept))
	awaitKeyProblem("")

	first.PowerOff()
	var removal Result
	Await(t, "the removal", smokeTimeout, func() error {
		removal = cli(t, n, "remove", first.Name, "--yes")
		return removal.Failure()
	})
	if said := removal.Stdout + removal.Stderr; !strings.Contains(said, "isonomia recovery-key") {
		t.Errorf("remove does not tell of the key: %s", said)
	}
	awaitKeyProblem("recovery_key_replaced")
	awaitOutput(t, n, "has 2 of 3 copies", "status")
	if r := cli(t, n, "recovery-key", "--confirm", kept); r.Code != ExitUsage {
		t.Errorf("the replaced key: %d %s", r.Code, r.Stderr)
	}
	deployed(t, cli(t, n, "recovery-key", kept+".new"))
	awaitKeyProblem("")

	deployed(t, cli(t, n, "exec", "web", "--", "sh", "-c", "echo after > $STATE_DIRECTORY/note"))
	deployed(t, cli(t, n, "snapshot", "web"))
	for i, want := range []string{"before\n", "after\n"} {
		deployed(t, cli(t, n, "restore", fmt.Sprint("web@", i+1), "--yes"))
		if r := cli(t, n, "exec", "web", "--", "sh", "-c", "cat $STATE_DIRECTORY/note"); r.Stdout != want {
			t.Errorf("snapshot %d has %q %s", i+1, r.Stdout, r.Stderr)
		}
	}
}
