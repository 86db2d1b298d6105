package node

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// shellService returns the model of a service that runs a script, with the secret db in $PASSWORD.
func shellService(name, script string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run {\n command = [\"sh\", \"-c\", %q]\n env = { PASSWORD = secret.db }\n}\n}\n", name, script)
}

func startNodeWithSecret(t *testing.T) *testNode {
	t.Helper()
	n := startNode(t, "n1", nil)
	awaitRoles(t, n)
	if _, err := n.SetSecret(t.Context(), api.SecretRequest{Name: "db", Value: []byte(canary)}); err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitOutput returns the output of a service once its last line is "done".
func (n *testNode) awaitOutput(service string) (output string) {
	await(n.t, time.Minute, func() string {
		output = ""
		for line, err := range n.Logs(n.t.Context(), api.LogQuery{Service: service, Tail: -1}) {
			if err != nil {
				return err.Error()
			}
			if line.Stream != "keeper" {
				output += line.Text + "\n"
			}
		}
		if !strings.HasSuffix(output, "done\n") {
			return "the output is not complete: " + output
		}
		return ""
	})
	return output
}

// TestServiceHasOnlyItsOwnFiles has a service list which private files of the node and of another service it may use.
func TestServiceHasOnlyItsOwnFiles(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root gives each service its own user")
	}
	n := startNodeWithSecret(t)
	db := shellService("db", `echo rows > $STATE_DIRECTORY/table; echo $STATE_DIRECTORY/table $CREDENTIALS_DIRECTORY/db; echo done; exec sleep 1000`)
	n.deploy(db, nil)
	private := strings.Fields(strings.TrimSuffix(n.awaitOutput("db"), "done\n"))
	logs, err := filepath.Glob(n.dir.join("logs", "default", "db*"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("db has no log file: %v", err)
	}
	private = append(append(private, logs...), n.dir.join("node.key"), n.dir.join("recovery.key"), n.dir.join("audit"), n.dir.socket())
	for _, path := range private {
		if _, err := os.Stat(path); err != nil {
			t.Fatal(err)
		}
	}
	public := n.dir.join("public") // shows that the service can reach the data directory at all
	testkit.Check(t, os.WriteFile(public, nil, 0o644))

	script := fmt.Sprintf(`for f in %s %s; do if [ -r $f ] || [ -w $f ]; then echo $f; fi; done; echo $(grep core /proc/self/limits); echo done; exec sleep 1000`,
		public, strings.Join(private, " "))
	n.deploy(db+shellService("web", script), nil)
	if got, want := n.awaitOutput("web"), public+"\nMax core file size 1 1 bytes\ndone\n"; got != want {
		t.Errorf("the service printed\n%s\nwant\n%s", got, want)
	}
}

// TestFailuresQuoteNoSecret: the output of a failed service goes into State, which readers and workers see.
func TestFailuresQuoteNoSecret(t *testing.T) {
	t.Parallel()
	n := startNodeWithSecret(t)
	n.submit(shellService("web", `echo wrong password $PASSWORD; exit 1`), nil)
	await(t, time.Minute, func() string {
		status, err := n.Status(t.Context(), "", true)
		if err != nil {
			return err.Error()
		}
		history, err := n.HistoryWithChanges(t.Context(), api.HistoryQuery{}) // has the failure after the rollback
		if err != nil {
			return err.Error()
		}
		text, err := json.Marshal([]any{status, history})
		if err != nil || strings.Contains(string(text), canary) {
			t.Fatalf("the status or the history has the secret: %s, %v", text, err)
		}
		if !strings.Contains(string(text), "wrong password (secret db)") {
			return "neither the status nor the history quotes the service: " + string(text)
		}
		return ""
	})
}
