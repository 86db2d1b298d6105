package cli

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// storeNode is a fake node with a real store.
func storeNode(t *testing.T) (*fakeNode, *snapshotstore.Store) {
	t.Helper()
	n := newFakeNode(t)
	store, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	n.mux.HandleFunc("POST /v1/objects/missing", func(w http.ResponseWriter, r *http.Request) {
		var req api.MissingRequest
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			t.Error(err)
		}
		var ids []snapshotstore.ID
		for _, text := range req.IDs {
			id, err := snapshotstore.ParseID(text)
			if err != nil {
				t.Error(err)
			}
			ids = append(ids, id)
		}
		reply := api.MissingReply{}
		for _, id := range store.Absent(ids) {
			reply.IDs = append(reply.IDs, id.String())
		}
		json.NewEncoder(w).Encode(reply)
	})
	n.mux.HandleFunc("PUT /v1/objects", func(w http.ResponseWriter, r *http.Request) {
		if _, err := store.ReceiveObjects(r.Context(), r.Body); err != nil {
			writeError(w, api.Error{Code: api.CodeFailed, Message: err.Error()})
		}
	})
	return n, store
}

// newOperation is a deploy operation against n whose output goes to the buffer.
func newOperation(n *fakeNode) (*operation, *bytes.Buffer) {
	var out bytes.Buffer
	c := newConsole(strings.NewReader(""), &out, &out, func(string) string { return "" })
	c.now, c.node = func() time.Time { return epoch }, n.socket
	op := &operation{console: c, kind: deployKind, client: api.NewClient(n.socket)}
	op.req.System = "default"
	return op, &out
}

var writeFiles = testkit.WriteFiles

// packaged is a service with a package, as if it were in line 3.
func packaged(name, path string) *config.Service {
	svc := &config.Service{Name: name, Packages: []config.Package{{Location: path}}}
	svc.Range.Filename, svc.Range.Start.Line = "services.hcl", 3
	svc.Packages[0].Range = svc.Range
	return svc
}

// TestArchivesBecomePackages: an archive gives the same package as its files, and is fetched once.
func TestArchivesBecomePackages(t *testing.T) {
	t.Parallel()
	n, _ := storeNode(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"web/bin/run": "program"})
	archive := filepath.Join(dir, "web.tar.gz")
	if out, err := exec.Command("tar", "-C", filepath.Join(dir, "web"), "-czf", archive, "bin").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	raw, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		w.Write(raw)
	}))
	defer server.Close()
	writeFiles(t, dir, map[string]string{"services.hcl": fmt.Sprintf(`
service "files" {
  type    = "fileset"
  package = "web"
}
service "archive" {
  type    = "fileset"
  package = "web.tar.gz"
}
service "remote" {
  type    = "fileset"
  package = { "linux/amd64" = "%s/web.tgz#sha256=%x", "linux/arm64" = "web" }
}`, server.URL, sha256.Sum256(raw))})
	op, _ := newOperation(n)
	op.getenv = func(name string) string {
		return map[string]string{"XDG_CACHE_HOME": filepath.Join(dir, "cache")}[name]
	}
	for range 2 {
		if err := op.readModel(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
	}
	trees := op.req.Packages
	if len(trees) != 4 || asked != 1 {
		t.Errorf("%d packages, and %d downloads", len(trees), asked)
	}
	for _, name := range []string{"archive", "remote@linux/amd64", "remote@linux/arm64"} {
		if trees[name] != trees["files"] {
			t.Errorf("the package of %s is %q, not %q", name, trees[name], trees["files"])
		}
	}
}

func TestPackagesTravelOnce(t *testing.T) {
	t.Parallel()
	n, store := storeNode(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"web/bin/run": strings.Repeat("program ", 100_000), "web/page.html": "<p>", "staff/run": "x"})
	m := &config.Model{Services: []*config.Service{
		packaged("one", "./web"), packaged("two", "web"), {Name: "bare"}, packaged("staff", "staff"),
	}}
	op, out := newOperation(n)
	trees, err := op.packages(t.Context(), dir, m)
	if err != nil {
		t.Fatal(err)
	}
	if len(trees) != 3 || trees["one"] != trees["two"] || trees["one"] == trees["staff"] {
		t.Errorf("trees %v", trees)
	}
	for service, tree := range trees {
		id, err := snapshotstore.ParseID(tree)
		if err != nil {
			t.Fatal(err)
		}
		if whole, err := store.HasTree(t.Context(), id); err != nil || !whole {
			t.Errorf("%s is not whole in the store: %v", service, err)
		}
	}
	if sends := n.asked("PUT /v1/objects"); sends != 2 {
		t.Errorf("%d streams for two directories", sends)
	}
	wantContains(t, out.String(), "Sent ", " that the node did not have")
	out.Reset()
	again, err := op.packages(t.Context(), dir, m)
	if err != nil || again["one"] != trees["one"] {
		t.Errorf("second time %v, %v", again, err)
	}
	if sends := n.asked("PUT /v1/objects"); sends != 2 || out.Len() > 0 {
		t.Errorf("unchanged packages were sent again: %d, %s", sends, out)
	}
}

func TestPackageProblemsNameTheirPlace(t *testing.T) {
	t.Parallel()
	n, _ := storeNode(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"file": "x", "escape/x": "x"})
	if err := os.Symlink("../../etc/passwd", filepath.Join(dir, "escape", "link")); err != nil {
		t.Fatal(err)
	}
	for path, says := range map[string]string{"absent": "is not a directory or an archive here", "file": "read the archive", "escape": "link"} {
		svc := packaged("web", path)
		op, _ := newOperation(n)
		_, err := op.packages(t.Context(), dir, &config.Model{Services: []*config.Service{svc}})
		e := explain(err)
		if err == nil || e.Code != api.CodeInvalidModel || e.Where != "services.hcl:3" || !strings.Contains(e.Message, says) {
			t.Errorf("%s: got %+v", path, e)
		}
	}
}

func TestUploadThatIsRefused(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.mux.HandleFunc("POST /v1/objects/missing", func(w http.ResponseWriter, r *http.Request) {
		var req api.MissingRequest
		json.NewDecoder(r.Body).Decode(&req)
		json.NewEncoder(w).Encode(api.MissingReply(req))
	})
	n.refuse("PUT /v1/objects", api.Error{Code: api.CodeFailed, Message: "no room on disk"})
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"web/a": "a"})
	op, _ := newOperation(n)
	_, err := op.packages(t.Context(), dir, &config.Model{Services: []*config.Service{packaged("web", "web")}})
	if err == nil || !strings.Contains(err.Error(), "no room on disk") || api.CodeOf(err) != api.CodeFailed {
		t.Errorf("got %v", err)
	}
}

// nodesOf has a fake node tell of members with these systems.
func nodesOf(n *fakeNode, archs ...string) {
	var m api.Members
	for _, arch := range archs {
		m.Members = append(m.Members, api.Member{Name: arch, Attributes: map[string]string{state.AttrOS: "linux", state.AttrArch: arch}})
	}
	n.answer("GET /v1/members", m)
}

// TestBuildForAll: a package that is for all nodes is built for each kind of them. Where that fails, the service does not run, and the plan says so.
func TestBuildForAll(t *testing.T) {
	t.Parallel()
	n, _ := storeNode(t)
	nodesOf(n, "arm64", "amd64", "amd64", "riscv64")
	n.mux.HandleFunc("POST /v1/builds", func(w http.ResponseWriter, r *http.Request) {
		var req api.BuildRequest
		json.NewDecoder(r.Body).Decode(&req)
		if req.For == "linux/riscv64" {
			json.NewEncoder(w).Encode(api.BuildEvent{Error: &api.Error{Code: api.CodeBuildFailed, Message: "no compiler"}})
			return
		}
		json.NewEncoder(w).Encode(api.BuildEvent{Output: "for " + req.For})
	})
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"src/main.go": "package main"})
	svc := packaged("web", "src")
	svc.Build = &config.Build{Command: []string{"go", "build"}}
	op, _ := newOperation(n)
	trees, err := op.packages(t.Context(), dir, &config.Model{Services: []*config.Service{svc}})
	want := map[string]string{"web": "for linux/amd64", "web@linux/amd64": "for linux/amd64", "web@linux/arm64": "for linux/arm64"}
	if err != nil || !maps.Equal(trees, want) {
		t.Errorf("got %v, %v", trees, err)
	}
	if len(op.prepared.Warnings) != 1 || !strings.Contains(op.prepared.Warnings[0], "web cannot run on nodes with linux/riscv64") || !strings.Contains(op.prepared.Warnings[0], "no compiler") {
		t.Errorf("notes: %q", op.prepared.Warnings)
	}
}

func TestBuild(t *testing.T) {
	t.Parallel()
	n, _ := storeNode(t)
	nodesOf(n, "amd64")
	var req api.BuildRequest
	n.mux.HandleFunc("POST /v1/builds", func(w http.ResponseWriter, r *http.Request) {
		json.NewDecoder(r.Body).Decode(&req)
		enc := json.NewEncoder(w)
		enc.Encode(api.BuildEvent{Log: "compiling\nlinking \x1b[2Jfast\n"})
		if req.Service == "bad" {
			enc.Encode(api.BuildEvent{Error: &api.Error{Code: api.CodeBuildFailed, Message: "exit status 2"}})
			return
		}
		enc.Encode(api.BuildEvent{Output: strings.Repeat("ab", 32), Cached: req.Service == "known"})
	})
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"src/main.go": "package main"})
	service := func(name string) *config.Model {
		svc := packaged(name, "src")
		svc.Build = &config.Build{Command: []string{"go", "build"}, Env: map[string]string{"A": "b"}, Timeout: time.Minute}
		return &config.Model{Services: []*config.Service{svc}}
	}
	op, out := newOperation(n)
	op.options.Rebuild = true
	trees, err := op.packages(t.Context(), dir, service("web"))
	if err != nil || trees["web"] != strings.Repeat("ab", 32) {
		t.Errorf("got %v, %v", trees, err)
	}
	wantContains(t, out.String(), "web | compiling\nweb | linking fast\n", "Built web.")
	if len(req.Source) != 64 || !req.Rebuild || req.Timeout != time.Minute || req.Env["A"] != "b" || req.System != "default" {
		t.Errorf("asked for %+v", req)
	}
	out.Reset()
	if _, err := op.packages(t.Context(), dir, service("known")); err != nil || strings.Contains(out.String(), "Built") {
		t.Errorf("a build that was known: %v, %s", err, out)
	}
	_, err = op.packages(t.Context(), dir, service("bad"))
	if e := explain(err); err == nil || e.Code != api.CodeBuildFailed || e.Where != "services.hcl:3" || e.Message != `build of service "bad": exit status 2` {
		t.Errorf("got %+v", e)
	}
}

func TestSlowWorkIsSaid(t *testing.T) {
	t.Parallel()
	said := &transcript{}
	d := progress.Lines(said, time.Millisecond)
	m := d.Meter("building web")
	said.await(t, "(building web)\n")
	m.End()
	d = progress.Lines(said, time.Hour)
	d.Meter("quick").End()
	if strings.Contains(said.String(), "quick") {
		t.Error("said what was over at once")
	}
}

// An error of a local file must not be reported as a broken connection.
func TestFileThatGoesWhileItIsSent(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"web/a": "a", "web/sub/b": "b"})
	n.mux.HandleFunc("POST /v1/objects/missing", func(w http.ResponseWriter, r *http.Request) {
		var req api.MissingRequest
		json.NewDecoder(r.Body).Decode(&req)
		if err := os.Symlink("/etc/passwd", filepath.Join(dir, "web", "sub", "c")); err != nil && !os.IsExist(err) {
			t.Error(err)
		}
		json.NewEncoder(w).Encode(api.MissingReply(req))
	})
	n.mux.HandleFunc("PUT /v1/objects", func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
	op, _ := newOperation(n)
	_, err := op.packages(t.Context(), dir, &config.Model{Services: []*config.Service{packaged("web", "web")}})
	e := explain(err)
	if err == nil || e.Code != api.CodeInvalidModel || !strings.Contains(e.Message, `"sub/c"`) {
		t.Errorf("got %+v", e)
	}
}

// packages uploads the packages of a model that was not read from files.
func (op *operation) packages(ctx context.Context, dir string, m *config.Model) (map[string]string, error) {
	progress, end := op.beginUpload()
	defer end()
	ch, err := op.newWorkflowClient(op.client, progress).Upload(ctx, &client.Model{Dir: dir, Config: m}, client.UploadOptions{System: op.req.System, Rebuild: op.options.Rebuild})
	if op.prepared = ch; err != nil {
		return nil, err
	}
	return ch.Request.Packages, nil
}
