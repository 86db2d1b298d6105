package node

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

// TestMain makes the test binary what the agent starts of itself: the keeper and a build's sandbox.
func TestMain(m *testing.M) {
	testkit.SkipLongByDefault()

	switch {
	case len(os.Args) == 3 && os.Args[1] == "keeper":
		testkit.Exit(RunKeeper(os.Args[2]))
	case len(os.Args) == 3 && os.Args[1] == "proxy":
		testkit.Exit(RunProxy(os.Args[2]))
	case len(os.Args) == 2 && os.Args[1] == "build-sandbox":
		testkit.Exit(build.RunSandbox())
	case len(os.Args) == 2 && os.Args[1] == "echo-service":
		testkit.Exit(echoService())
	}
	os.Setenv(testkit.SharedMachine, "1")
	os.Exit(m.Run())
}

// newBuilder is a node as far as building goes: a data directory with a store. It has the lock of nothing.
func newBuilder(t testing.TB, dir string) *Node {
	t.Helper()
	n, err := openBuilder(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.close)
	return n
}

// testLog is silent unless ISONOMIA_DEBUG is set.
func testLog() *slog.Logger {
	if os.Getenv("ISONOMIA_DEBUG") != "" {
		return newLogger("text")
	}
	return slog.New(slog.DiscardHandler)
}

func openBuilder(dir string) (*Node, error) {
	n := &Node{cfg: Config{Dir: dir, Name: "n1", Log: testLog()}, dir: paths(dir), log: testLog()}
	err := n.openDir(context.Background())
	if err == nil {
		err = n.openStore(context.Background())
	}
	return n, err
}

// putSource takes files, by name, into the store and gives the tree.
func putSource(t testing.TB, n *Node, files map[string]string) string {
	t.Helper()
	return treetest.Put(t, n.store, files)
}

// sh is a request for a build by a shell script.
func sh(source, script string) api.BuildRequest {
	return api.BuildRequest{Service: "web", Source: source, Command: []string{"/bin/sh", "-ec", script}, Timeout: time.Minute}
}

// await waits until a condition holds; it says why not by a text that is not empty.
func await(t testing.TB, within time.Duration, condition func() string) {
	t.Helper()
	testkit.Await(t, within, "the condition", condition)
}

var contains = testkit.Contains
