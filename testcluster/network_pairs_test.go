//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

const (
	pairsProject = "testdata/network-pairs/compose.yaml"
	pairsAnswers = "testdata/network-pairs/docker.txt"
)

var pairsServices = []string{"app", "converter", "db", "proxy", "queue"}

// TestPairsOfContainersUnderDocker checks that the recorded answers are still those of Docker. It writes them if the file is missing.
//
//soak:compose
func TestPairsOfContainersUnderDocker(t *testing.T) {
	soak.Only(t)
	got := tryAllPairs(t, startDockerEngine(t, newComparisonRegistry(t)), "PATIENCE=4") // Docker drops the packets that it forbids
	if _, err := os.Stat(pairsAnswers); err != nil {
		succeeded(t, os.WriteFile(pairsAnswers, []byte(strings.Join(got, "\n")+"\n"), 0o644))
	}
	compareWithDocker(t, got)
}

// TestPairsOfContainers_Long has each container call each other one by name, by address and at the node's address.
func TestPairsOfContainers_Long(t *testing.T) {
	images := newComparisonRegistry(t)
	c := real(t, 3)
	serveImages(t, c.Node(0), images)
	// The manual lets the containers of its own networks reach a port that is published on 127.0.0.1 at the node's address, too.
	allowed := []string{"app calls db at the node: db", "db calls db at the node: db", "queue calls db at the node: db"}
	compareWithDocker(t, tryAllPairs(t, isonomiaEngine{c}), allowed...)
	compareWithDocker(t, tryAllPairs(t, isonomiaEngine{c}, "SECOND_NODE=n2", "THIRD_NODE=n3"), allowed...)
}

func compareWithDocker(t *testing.T, got []string, allowed ...string) {
	t.Helper()
	text, err := os.ReadFile(pairsAnswers)
	succeeded(t, err)
	want := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(got) != len(want) {
		t.Fatalf("%d answers, and Docker gives %d:\n%s", len(got), len(want), strings.Join(got, "\n"))
	}
	for i, line := range got {
		if line != want[i] && !slices.Contains(allowed, line) {
			t.Errorf("%s\nunder Docker: %s", line, want[i])
		}
	}
}

// tryAllPairs deploys the project, and returns a sorted line for each call.
func tryAllPairs(t *testing.T, e composeEngine, env ...string) (lines []string) {
	dir := filepath.Join(e.cluster().bin, "pairs")
	succeeded(t, os.RemoveAll(dir))
	succeeded(t, os.CopyFS(dir, os.DirFS(filepath.Dir(pairsProject))))
	succeeded(t, os.WriteFile(filepath.Join(dir, ".env"), []byte(strings.Join(env, "\n")), 0o644))
	succeeded(t, e.up("pairs/compose.yaml").Failure())
	in := func(service string, args ...string) string {
		r := e.run("pairs", "exec", service, append([]string{"sh", "/script"}, args...)...)
		succeeded(t, r.Failure())
		return strings.TrimSpace(r.Stdout)
	}
	calls := []string{"call", fmt.Sprint(e.cluster().Node(0).Address())}
	for _, service := range pairsServices {
		calls = append(calls, service, in(service, "addresses"))
	}
	for _, service := range pairsServices {
		lines = append(lines, strings.Split(in(service, calls...), "\n")...)
	}
	slices.Sort(lines)
	return lines
}
