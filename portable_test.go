package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestClientDoesNotImportTheAgent: on macOS and Windows, the program has none of the packages that need Linux.
func TestClientDoesNotImportTheAgent(t *testing.T) {
	t.Parallel()
	list := exec.CommandContext(t.Context(), "go", "list", "-e", "-deps", "-f", "{{.ImportPath}} {{join .Imports \" \"}}", ".")
	list.Env = append(os.Environ(), "GOOS=windows")
	out, err := list.Output()
	if err != nil || !strings.Contains(string(out), module+"node/client") {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	needsLinux := regexp.MustCompile(` (golang.org/x/sys/unix|` + module + `(node|activate|activate/(keeper|process|runner|confine|mirror|net|modules)\S*|raftfsm|snapshotstore|cli/child))\s`)
	for line := range strings.Lines(string(out)) {
		if found := needsLinux.FindStringSubmatch(line); found != nil && strings.HasPrefix(line, module) {
			t.Errorf("%s imports %s: do that from a file with //go:build linux", strings.Fields(line)[0], found[1])
		}
	}
}
