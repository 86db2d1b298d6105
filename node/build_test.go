package node

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// request asks a node for a build through its API and gives the last event and the log.
func (n *testNode) request(req api.BuildRequest) (last api.BuildEvent, log string, err error) {
	for ev, e := range n.Build(n.t.Context(), req) {
		if e != nil {
			return last, log, e
		}
		last = ev
		log += ev.Log + "\n"
	}
	return last, log, nil
}

// A source that was built once, on any node, is not built again.
func TestBuildOnce(t *testing.T) {
	defer noLeak(t)()
	n1 := startNode(t, "n1", nil)
	n2 := startNode(t, "n2", n1)
	defer func() { n2.stop(); n1.stop() }()
	awaitRoles(t, n1) // an earlier record would have no signature, and soon count no more
	awaitRoles(t, n2)
	files := map[string]string{"f": "source"}
	src := putSource(t, n1.Node, files)
	req := sh(src, `echo building; cat f > ${out}/f; head -c 20 /dev/urandom | od -x > ${out}/random`) // no two builds are the same
	req.System = "default"

	first, log, err := n1.request(req)
	if err != nil || first.Output == "" || first.Cached || !strings.Contains(log, "building\n") {
		t.Fatalf("%+v, %q, %v", first, log, err)
	}
	for _, n := range []*testNode{n1, n2} { // n2 fetches what came out; it never sees the source
		again, log, err := n.request(req)
		if err != nil || again.Output != first.Output || !again.Cached || strings.Contains(log, "building") {
			t.Errorf("%s: %+v, %q, %v", n.cfg.Name, again, log, err)
		}
		if !hasTree(t, n.Node, first.Output) {
			t.Errorf("%s does not have the package", n.cfg.Name)
		}
	}

	req.Rebuild = true
	second, _, err := n2.request(req) // fetches the source from n1
	if err != nil || second.Cached || second.Output == first.Output {
		t.Fatalf("%+v, %v", second, err)
	}
	req.Rebuild = false
	if now, _, err := n1.request(req); err != nil || now.Output != second.Output || !now.Cached {
		t.Errorf("%+v, %v", now, err)
	}

	// The environment and the command are part of the input.
	req.Env = map[string]string{"A": "b"}
	if other, _, err := n1.request(req); err != nil || other.Cached || other.Output == second.Output {
		t.Errorf("%+v, %v", other, err)
	}
	if got := len(n1.noted("build")) + len(n2.noted("build")); got != 3 {
		t.Errorf("%d builds are noted", got)
	}
}

// A record that its builder did not sign spares no build, and is replaced.
func TestForgedBuildRecord(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	awaitRoles(t, n)
	req := sh(putSource(t, n.Node, map[string]string{"f": "source"}), `cat f > ${out}/built`)
	first, _, err := n.request(req)
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range n.fsm.State().Builds.All() {
		record.Output = putSource(t, n.Node, map[string]string{"built": "evil"})
		if _, err := n.fsm.Propose(t.Context(), state.RecordBuild{Build: record, Replace: true}); err != nil {
			t.Fatal(err)
		}
	}
	if ev, log, err := n.request(req); err != nil || ev.Output != first.Output || !strings.Contains(log, "not signed by n1") {
		t.Errorf("%+v, %q, %v", ev, log, err)
	}
	if ev, _, err := n.request(req); err != nil || ev.Output != first.Output || !ev.Cached {
		t.Errorf("%+v, %v", ev, err)
	}
}

// Two nodes build one input at once: one output is everybody's.
func TestTheFirstBuildWins(t *testing.T) {
	n1 := startNode(t, "n1", nil)
	n2 := startNode(t, "n2", n1)
	defer func() { n2.stop(); n1.stop() }()
	awaitRoles(t, n1) // an earlier record would have no signature, and soon count no more
	awaitRoles(t, n2)
	files := map[string]string{"f": "source"}
	src := putSource(t, n1.Node, files)
	putSource(t, n2.Node, files)
	req := sh(src, `head -c 20 /dev/urandom | od -x > ${out}/random; echo begun; until test -e $HOME/go; do sleep 0.01; done`)
	outputs := make(chan string, 4)
	var wg sync.WaitGroup
	for _, n := range []*testNode{n1, n2, n1, n2} { // the second on each waits for the first
		wg.Go(func() {
			ev, _, err := n.request(req)
			if err != nil {
				t.Error(err)
			}
			outputs <- ev.Output
		})
	}
	for _, n := range []*testNode{n1, n2} {
		await(t, 30*time.Second, func() string {
			if found, _ := filepath.Glob(filepath.Join(string(n.dir), "build", "work", "box", "out", "random")); len(found) == 0 {
				return "it has not begun"
			}
			return ""
		})
	}
	for _, n := range []*testNode{n1, n2} {
		write(t, n.dir.join("build", "caches", "default", "go"), "")
	}
	wg.Wait()
	want := <-outputs
	for range 3 {
		if got := <-outputs; got != want || got == "" {
			t.Errorf("outputs %q and %q", got, want)
		}
	}
	for _, n := range []*testNode{n1, n2} {
		if k := n.noted("build"); len(k) != 1 {
			t.Errorf("%s: %q", n.cfg.Name, k)
		}
	}
}

func TestBuildFailsOverTheAPI(t *testing.T) {
	n := startNode(t, "n1", nil)
	defer n.stop()
	src := putSource(t, n.Node, map[string]string{"f": ""})
	_, log, err := n.request(sh(src, `echo alas; exit 7`))
	if api.CodeOf(err) != api.CodeBuildFailed || !strings.Contains(err.Error(), "exit status 7; its last lines:\n  alas") || !strings.Contains(log, "alas") {
		t.Errorf("%q, %v", log, err)
	}
	_, _, err = n.request(sh(strings.Repeat("0", 64), `true`))
	if err == nil || api.CodeOf(err) == api.CodeBuildFailed {
		t.Errorf("a source that is nowhere: %v", err)
	}
	if k := n.fsm.State().Builds.Len(); k != 0 {
		t.Errorf("%d builds are recorded", k)
	}
	// A client that goes away ends its build, and the next one finds the way free.
	ctx, cancel := context.WithCancel(t.Context())
	for ev := range n.Build(ctx, sh(src, `echo here; sleep 1000`)) {
		if ev.Log == "here" {
			break
		}
	}
	cancel()
	if ev, _, err := n.request(sh(src, `echo > $out/f`)); err != nil || ev.Output == "" {
		t.Errorf("%+v, %v", ev, err)
	}
}
