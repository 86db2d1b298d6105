package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/testcluster"
)

// TestScriptOfARelease_Long plays the command lines of testdata/script with the latest release alone. Against a present agent,
// the old command and the present one must end with the same codes, and print at least the same JSON fields.
//
//ci:share-9
func TestScriptOfARelease_Long(t *testing.T) {
	t.Parallel()
	old, current := release.Latest.Program(t), testcluster.Build(t)
	promised := play(t, old, old, script(t))
	for name, command := range map[string]string{"old command": old, "new command": current} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, gone := range unannounced(t, missing(promised, play(t, command, current, script(t)))) {
				t.Errorf("no longer printed by %s", gone)
			}
		})
	}
}

// A step is a command line and its exit code.
type step struct {
	code string
	args []string
}

func script(t *testing.T) (steps []step) {
	t.Helper()
	for _, line := range linesOf(t, "testdata/script") {
		words := strings.Fields(line)
		steps = append(steps, step{words[0], words[1:]})
	}
	return steps
}

// play runs the steps against a new cluster of one node, and returns the fields that each has printed.
func play(t *testing.T, command, agent string, steps []step) (printed []string) {
	t.Helper()
	dir := testkit.OpenDir(t)
	testkit.Check(t, os.CopyFS(dir, os.DirFS("testdata/models")))
	node := startNode(t, agent)
	for i, s := range steps {
		var out string
		testkit.Await(t, time.Minute, "a service to be ready for the command", func() string {
			cmd := exec.CommandContext(t.Context(), command, append([]string{"--json"}, s.args...)...)
			cmd.Dir, cmd.Env = dir, []string{"ISONOMIA_NODE=" + node, "HOME=" + dir} // --node means something else to restore
			raw, err := cmd.Output()
			if out = string(raw); strings.Contains(out, "being changed at the moment") {
				return out
			}
			if code := fmt.Sprint(cmd.ProcessState.ExitCode()); code != s.code {
				t.Fatalf("%s %q: exit %s, want %s: %v: %s", command, s.args, code, s.code, err, out)
			}
			return ""
		})
		for values := json.NewDecoder(strings.NewReader(out)); ; {
			var v any
			if values.Decode(&v) != nil {
				break
			}
			printed = append(printed, shape(fmt.Sprintf("step %d %q: ", i+1, s.args), v)...)
		}
	}
	return printed
}

// startNode runs a cluster of one node until the test ends, and returns its socket.
func startNode(t *testing.T, program string) string {
	t.Helper()
	dir := testkit.OpenDir(t)
	socket := filepath.Join(dir, "api.sock")
	ctx, stop := context.WithCancel(context.Background())
	agent := exec.CommandContext(ctx, program, "agent", "--data", dir, "--name", "n1", "--bind", "127.0.0.1:0", "--bootstrap", "--stop-services")
	agent.Cancel, agent.WaitDelay = func() error { return agent.Process.Signal(syscall.SIGTERM) }, time.Minute
	var log strings.Builder
	agent.Stderr = &log
	agent.Env = append(agent.Environ(), testkit.SharedMachine+"=1")
	t.Cleanup(func() {
		stop()
		if err := agent.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", program, err, &log)
		}
	})
	testkit.Check(t, agent.Start())
	testkit.Await(t, time.Minute, "a leader", func() string {
		out, err := exec.CommandContext(ctx, program, "members", "--json", "--node", socket).Output()
		if strings.Contains(string(out), `"leader"`) {
			return ""
		}
		return fmt.Sprint(string(out), err)
	})
	return socket
}

var (
	momentary = []string{"attempts", "not_answering", "sick", "note", "obsolete", "reason"} // fields that come and go
	decisive  = []string{"code", "action", "scope", "empty", "unchanged"}                   // scripts branch on their values
)

// shape lists the paths and types in a JSON value.
func shape(path string, value any) (fields []string) {
	switch v := value.(type) {
	case nil:
		return nil
	case map[string]any:
		for key, member := range v {
			if slices.Contains(decisive, key) {
				fields = append(fields, fmt.Sprintf("%s.%s = %v", path, key, member))
			} else if !slices.Contains(momentary, key) {
				fields = append(fields, shape(path+"."+key, member)...)
			}
		}
	case []any:
		for _, element := range v {
			fields = append(fields, shape(path+"[]", element)...)
		}
	}
	return append(fields, fmt.Sprintf("%s (%T)", path, value))
}
