package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/apicheck"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const openAPIFile = "server/openapi.json"

var loadOpenAPI = sync.OnceValues(func() (*apicheck.Document, error) { return apicheck.Load(openAPIFile) })

func recordedClient(socket string, traffic *apicheck.Recorder) *api.Client {
	return api.NewClientOver(socket, func(ctx context.Context) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err != nil {
			return nil, err
		}
		return traffic.Record(conn), nil
	})
}

// checkedClient returns a client whose requests and answers are validated when the test ends.
func checkedClient(t testing.TB, socket string) *api.Client {
	traffic := new(apicheck.Recorder)
	t.Cleanup(func() { checkTraffic(t, traffic) })
	return recordedClient(socket, traffic)
}

// checkTraffic validates a recording, and returns the routes without a successful answer in it.
func checkTraffic(t testing.TB, traffic *apicheck.Recorder) (unseen []string) {
	t.Helper()
	doc, err := loadOpenAPI()
	testkit.Check(t, err)
	unseen, err = doc.Check(traffic)
	if err != nil {
		t.Errorf("%s does not describe this; see server/routes.go, and run go generate ./node/server:\n%.3000v", openAPIFile, err)
	}
	return unseen
}

// notToured has the routes of which TestEveryRouteMatchesOpenAPI gets no successful answer, with the reason.
var notToured = map[string]string{
	"POST /v1/recover":       "waits for a dead node: see TestRebuildsMatchOpenAPI_Long",
	"POST /v1/reconstruct":   "waits for a dead node: see TestRebuildsMatchOpenAPI_Long",
	"POST /v1/restore/empty": "needs lost data; its answer has the schema of POST /v1/restore/plan",
	"POST /v1/exec-as":       "the client no longer sends it; it has the handler and the schema of POST /v1/exec",
	"POST /v1/previews":      "needs containers: see TestPreviews_Long",
	"POST /v1/promote":       "needs PostgreSQL: see TestPromotionsMatchOpenAPI_Long",
	"POST /v1/promote/plan":  "needs PostgreSQL: see TestPromotionsMatchOpenAPI_Long",
}

// TestEveryRouteMatchesOpenAPI validates a successful answer of each route.
func TestEveryRouteMatchesOpenAPI(t *testing.T) {
	t.Parallel()
	traffic := new(apicheck.Recorder)
	visit := func(n *testNode) tour {
		n.Client.Close()
		n.Client = recordedClient(n.dir.socket(), traffic)
		return tour{n}
	}
	n1 := visit(startNode(t, "n1", nil))
	n1.deployments()
	n1.snapshots()
	n1.backups(visit(startNode(t, "elsewhere", nil)))
	n1.alerts()
	n1.access()
	n1.queries()
	n1.ingress()
	n1.certificates()
	n1.project()
	n1.membership(startWorker(t, "w1", n1.testNode))

	for _, pattern := range checkTraffic(t, traffic) {
		if notToured[pattern] == "" {
			t.Errorf("no answer of %s was validated: add a request to this test", pattern)
		}
	}
}

// TestRebuildsMatchOpenAPI_Long validates the answers that only a node without a leader gives.
func TestRebuildsMatchOpenAPI_Long(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	worker, standby := tour{startWorker(t, "w1", n1)}, tour{startNode(t, "n2", n1)}
	await(t, time.Minute, func() string {
		if end := standby.fsm.LogEnd(); end.Epoch == 0 || end.Index < n1.fsm.LogEnd().Index {
			return "n2 does not have the raft log yet"
		}
		return ""
	})
	n1.stop()
	standby.ask("POST /v1/recover", `{}`)
	standby.get("ports")
	standby.stop()
	await(t, time.Minute, worker.fsm.Leader)
	worker.ask("POST /v1/reconstruct", `{"from": "w1"}`)
}

func TestPromotionsMatchOpenAPI_Long(t *testing.T) {
	if len(pglocal.Installed()) == 0 {
		testkit.Missing(t, "no PostgreSQL (make deps)")
	}
	t.Parallel()
	n := tour{startNode(t, "n1", nil)}
	n.deploy(`service "pg" { type = "postgresql" }`, nil)
	startNode(t, "n2", n.testNode)
	n.ask("POST /v1/promote/plan", `{"service": "pg", "to": "n2"}`)
	n.ask("POST /v1/promote", `{"service": "pg", "to": "n2"}`)
}

// tour sends requests as a program without the Go client would: with only the fields that it needs.
type tour struct{ *testNode }

// ask sends "METHOD /path" and returns the answer. It repeats a request for which the cluster is not ready yet.
func (n tour) ask(request, body string, args ...any) (answer []byte) {
	n.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	await(n.t, time.Minute, func() string {
		req, err := http.NewRequestWithContext(n.t.Context(), method, path, strings.NewReader(fmt.Sprintf(body, args...)))
		n.must(nil, err)
		resp, err := n.RoundTrip(req)
		n.must(nil, err)
		defer resp.Body.Close()
		answer, err = io.ReadAll(resp.Body)
		n.must(nil, err)
		if resp.StatusCode == http.StatusConflict || resp.StatusCode == http.StatusServiceUnavailable {
			return request + ": " + string(answer)
		}
		if resp.StatusCode != http.StatusOK {
			n.t.Errorf("%s: %s", request, answer)
		}
		return ""
	})
	return answer
}

func (n tour) get(paths ...string) {
	n.t.Helper()
	for _, path := range paths {
		n.ask("GET /v1/"+path, "")
	}
}

func (n tour) must(_ any, err error) {
	n.t.Helper()
	testkit.Check(n.t, err)
}

// field returns a string of an answer.
func (n tour) field(name string, answer []byte) string {
	n.t.Helper()
	var fields map[string]any
	n.must(nil, json.Unmarshal(answer, &fields))
	return fmt.Sprint(fields[name])
}

const tourModel = `
service "db" {
  type = "sqlite-database"
}

service "sessions" {
  type = "sqlite-database"
}

service "papers" {
  type     = "fileset"
  settings = { stateDirs = "in" }
}

service "web" {
  type       = "process"
  depends_on = ["sessions"]
  port "http" {}
  run {
    command = ["/bin/sh", "-c", "echo hello; exec sleep 1000"]
  }
  health {
    command = ["/bin/true"]
  }
}
`

const neverHealthy = `
service "late" {
  type = "process"
  port "http" {}
  run {
    command = ["/bin/sleep", "1000"]
  }
}
`

func (n tour) deployments() {
	await(n.t, time.Minute, func() string {
		if n.fsm.State().Version < state.StateVersion {
			return "State has an old version"
		}
		return ""
	})
	source := putSource(n.t, n.Node, map[string]string{"readme": "text"})
	n.ask("POST /v1/objects/missing", `{"ids": [%q]}`, source)
	n.ask("POST /v1/objects/image", `{"service": "web", "platform": "linux/amd64", "layers": [{"digest": "sha256:00", "tree": %q}]}`, source)
	var noFrames bytes.Buffer
	n.must(nil, snapshotstore.WriteFrames(&noFrames, func(func(snapshotstore.Frame, error) bool) {}))
	n.must(nil, n.PutObjects(n.t.Context(), &noFrames))
	n.ask("POST /v1/builds", `{"service": "web", "source": %q, "command": ["/bin/sh", "-c", "echo built | tee ${out}/log"]}`, source)
	n.ask("POST /v1/objects/done", "")

	n.deploy(tourModel, nil)
	n.submit(tourModel+neverHealthy, nil)
	n.get("ports", "transfers")
	n.ask("POST /v1/abort", `{"proposal": "abort"}`)
	n.get("watch?intent=2")
	n.sessions()
}

const oneOffModel = `service "web" {
  type = "process"
  run { command = ["/bin/true"] }
}`

func (n tour) sessions() {
	ctx, streams := n.t.Context(), api.ExecStreams{In: http.NoBody, Out: io.Discard, Errors: io.Discard}
	req := api.ExecRequest{Service: "web", Command: []string{"/bin/true"}}
	n.get("model")
	n.must(n.Exec(ctx, req, streams))
	n.ask("POST /v1/run/plan", `{"service": "web"}`)
	n.must(n.RunOneOff(ctx, api.OneOffRequest{ExecRequest: req}, streams))
	n.must(n.BeginOneOff(ctx, api.BeginOneOffRequest{Service: "web", Text: []byte(oneOffModel), DryRun: true}))
	n.must(n.EndOneOffs(ctx, api.DefaultSystem))
	req.User = "no such user"
	if _, err := n.Exec(ctx, req, streams); err == nil {
		n.t.Error("a command ran as an unknown user")
	}
	n.must(nil, n.Copy(ctx, api.CopyRequest{Service: "web", Path: "~"}, http.NoBody, io.Discard, func(string) {}))
	n.ask("POST /v1/port-forward/plan", `{"service": "web"}`)
	web := n.fsm.State().ServiceInstances(api.DefaultSystem, "web")[0].Spec
	l, err := net.Listen("tcp", net.JoinHostPort(web.Host, strconv.Itoa(web.Ports["http"]))) // for its program, which only sleeps
	n.must(nil, err)
	defer l.Close()
	conn, err := n.Forward(ctx, api.ForwardRequest{Service: "web"})
	if n.must(nil, err); err == nil {
		conn.Close()
	}
}

func (n tour) snapshots() {
	n.ask("POST /v1/snapshots/plan", `{"service": "db"}`)
	n.ask("POST /v1/snapshots", `{"service": "db"}`)
	archive := n.ask("GET /v1/snapshots/archive?service=db", "")
	n.must(n.ImportSnapshot(n.t.Context(), "", "db", bytes.NewReader(archive)))
	source := api.ImportRequest{Service: "files", Source: "0123456789abcdef"}
	n.must(n.BeginImport(n.t.Context(), source))
	compressor, _ := zstd.NewWriter(nil)
	n.must(n.SendImport(n.t.Context(), source, 0, bytes.NewReader(compressor.EncodeAll(archive, nil))))
	dir := n.t.TempDir()
	testkit.Check(n.t, os.WriteFile(dir+"/file", archive, 0o600))
	found, err := n.FindHostPaths(n.t.Context(), api.HostPathsRequest{Paths: []string{dir}})
	n.must(found, err)
	source.Source = found[0].Copies[0].Source
	n.must(n.BeginImport(n.t.Context(), source))
	n.must(n.PullImport(n.t.Context(), api.PullImportRequest{ImportRequest: source, Node: "n1", Path: dir}))
	n.get("volumes")
	n.ask("POST /v1/mounts", `{"service": "files"}`)
	n.ask("POST /v1/previews/plan", `{"system": "pr-1", "copy_of": "default", "volumes": []}`)
	n.ask("POST /v1/signal", `{"services": [], "signal": "HUP"}`)
	n.get("snapshots?service=db", "snapshots/diff?service=db&from=1", "copies?service=db")
	n.ask("POST /v1/snapshots/salvage", `{"service": "db", "generation": 1}`)
	n.ask("POST /v1/restore/plan", `{"service": "db"}`)
	n.ask("POST /v1/restore/whole/plan", `{}`)
	n.ask("POST /v1/restore", `{"service": "db"}`)
	n.ask("POST /v1/snapshots", `{"service": "papers"}`)
	n.ask("POST /v1/restore/path", `{"service": "papers", "path": "."}`)
	n.ask("POST /v1/check", `{"restore": true}`)
	n.ask("POST /v1/gc", `{"keep": 1, "packages": true, "dry_run": true}`)
	n.ask("POST /v1/sequence", `{"steps": [{"route": "/v1/gc", "body": {"dry_run": true}}, {"route": "/v1/drain", "body": {"node": "none"}}]}`)
}

func (n tour) backups(otherCluster tour) {
	key, url := n.field("text", n.ask("POST /v1/recovery-key", "")), "file://"+n.t.TempDir()
	n.ask("POST /v1/recovery-key/confirm", `{"recovery_key": %q}`, key)
	n.ask("POST /v1/backup/remotes", `{"name": "disk", "url": %q}`, url)
	n.ask("POST /v1/backup/remotes/set", `{"name": "disk", "limit_rate": 0}`)
	for _, task := range []string{"run", "check", "prune"} {
		n.ask("POST /v1/backup/"+task, `{}`)
	}
	n.ask("POST /v1/backup/plan", `{"remove": "disk"}`)
	n.ask("POST /v1/backup/prune-planned", `{"name": "disk", "plan": {"remote": "disk"}}`)
	n.ask("POST /v1/drills", `{"service": "db"}`)
	n.ask("POST /v1/drills/accept", `{"service": "db"}`)
	n.ask("POST /v1/snapshots/copy/plan", `{"service": "db", "from_system": "live"}`)
	n.ask("POST /v1/snapshots/copy", `{"service": "db", "from_backup": "latest"}`)
	n.ask("POST /v1/restore/whole/copy", `{"service": "db", "from_backup": "latest", "dry_run": true}`)
	n.ask("POST /v1/restore/whole/copy", `{"service": "db", "from_backup": "latest"}`)
	otherCluster.ask("POST /v1/recover/site", `{"url": %q, "recovery_key": %q, "dry_run": true}`, url, key)
	n.get("backups?remote=disk", "backup/status", "backup/remotes", "backup/progress", "timeline", "disks")
	n.ask("DELETE /v1/backup/remotes/disk", "")
}

func (n tour) alerts() {
	n.ask("POST /v1/alerts/receivers", `{"name": "ops", "kind": "command", "endpoint": {"command": ["/bin/true"]}}`)
	n.ask("POST /v1/alerts/test", `{}`)
	n.ask("POST /v1/alerts/receivers/ops/mute", "")
	n.ask("POST /v1/alerts/receivers/ops/unmute", "")
	silence := n.field("id", n.ask("POST /v1/alerts/silences", `{"code": "snapshot_bad", "for": %d}`, time.Hour))
	all, err := n.Alerts(n.t.Context())
	n.must(all, err)
	n.must(n.SetAlertTiming(n.t.Context(), all.Timing))
	n.ask("DELETE /v1/alerts/silences/"+silence, "")
	n.ask("DELETE /v1/alerts/receivers/ops", "")
}

// project also checks that State has the Compose files only encrypted, and that an edit without an effect makes no generation.
func (n tour) project() {
	req := api.PlanRequest{System: "project", Language: string(state.LanguageCompose), Files: map[string][]byte{api.ComposeModelFile: []byte(`service "a" { type = "echo" }`)}}
	for _, text := range []string{"# hush, one", "# hush, two"} {
		req.Project = &api.Project{Files: map[string]string{"compose.yaml": text}, Main: []string{"compose.yaml"},
			Inputs: []byte(`{"shell":{"A":"hush"},"env_files":[{"values":{"B":"hush"}}],"paths":{"c":{"content":"hush"}},"passwords":[{"name":"hush"}],"later":"hush"}`)}
		if got, err := n.Compare(n.t.Context(), api.CompareRequest{System: req.System, Project: req.Project}); !got.Project {
			n.t.Errorf("a new project does not differ: %v", err)
		}
		plan, err := n.Plan(n.t.Context(), req)
		n.must(plan, err)
		n.must(n.Deploy(n.t.Context(), api.DeployRequest{PlanRequest: req, Proposal: text, Base: plan.Base, Digest: plan.Digest}))
		got, err := n.Project(n.t.Context(), api.ProjectRequest{System: req.System})
		if n.must(got, err); got.Generation != 1 || got.Project.Files["compose.yaml"] != text {
			n.t.Errorf("the cluster has %+v as generation %d, want %q", got.Project, got.Generation, text)
		}
	}
	n.must(n.Turn(n.t.Context(), api.TurnRequest{System: req.System, Ticket: "ticket", Leave: true}))
	earlier, err := n.Stamp(n.t.Context())
	n.must(earlier, err)
	later, err := n.Stamp(n.t.Context())
	n.must(later, err)
	n.must(n.Turn(n.t.Context(), api.TurnRequest{System: req.System, Ticket: "ticket", Unchanged: &api.Unchanged{Stamp: later, Base: 1}}))
	stalled := req
	stalled.Stamp, stalled.Files = earlier, map[string][]byte{api.ComposeModelFile: []byte(`service "b" { type = "echo" }`)}
	_, planErr := n.Plan(n.t.Context(), stalled)
	if _, err := n.Deploy(n.t.Context(), api.DeployRequest{PlanRequest: stalled, Proposal: "stalled", Base: 1}); api.CodeOf(planErr) != api.CodeOvertaken || api.CodeOf(err) != api.CodeOvertaken {
		n.t.Errorf("a request that began before one that had nothing to change: %v, and %v", planErr, err)
	}
	outdated := req
	outdated.MergedWith = new(uint64)
	if _, err := n.Plan(n.t.Context(), outdated); api.CodeOf(err) != api.CodeOutdated {
		n.t.Errorf("a request that was merged with an earlier deployment: %v", err)
	}
	n.must(n.SetSecret(n.t.Context(), api.SecretRequest{System: req.System, Name: "same", Value: []byte("1")}))
	n.must(n.SetSecret(n.t.Context(), api.SecretRequest{System: req.System, Name: "other", Value: []byte("2")}))
	values := map[string][]byte{"same": []byte("1"), "other": []byte("1"), "new": []byte("1")}
	differences, err := n.Compare(n.t.Context(), api.CompareRequest{System: req.System, Project: req.Project, Secrets: values})
	if n.must(differences, err); differences.Project || strings.Join(differences.Secrets, " ") != "new other" {
		n.t.Errorf("the differences are %+v", differences)
	}
	outline, err := n.ProjectOutline(n.t.Context(), api.ProjectRequest{System: req.System})
	n.must(outline, err)
	if text := fmt.Sprintf("%s", *outline.Project); strings.Contains(text, "hush") || !strings.Contains(text, `"B"`) {
		n.t.Errorf("the outline is %s", text)
	}
	in, _ := n.fsm.State().Intent(req.System, 1)
	if _, err := gzip.NewReader(bytes.NewReader(in.Source.Project)); err == nil || bytes.Contains(in.Source.Project, []byte("hush")) {
		n.t.Errorf("the project is not encrypted: %q", in.Source.Project)
	}
	n.get("images?system=project")
	n.ask("POST /v1/images/check", `{"system": "project"}`)
}

func (n tour) access() {
	n.ask("POST /v1/secrets", `{"name": "pin", "value": "MTIzNA=="}`)
	n.ask("POST /v1/secrets/import", `{"values": {"pin": "NDMyMQ=="}}`)
	n.ask("POST /v1/secrets/reveal", `{"name": "pin"}`)
	n.ask("POST /v1/people", `{"name": "ann"}`)
	token := n.field("id", n.ask("POST /v1/tokens", `{}`))
	n.ask("POST /v1/tokens/dedicated", `{"systems": ["shop"]}`)
	n.ask("POST /v1/api-tokens", `{"name": "ci"}`)
	n.get("secrets", "people", "tokens", "api-tokens", "ca", "entrance", "audit")
	for _, path := range []string{"secrets/pin", "people/ann", "api-tokens/ci", "tokens/" + token} {
		n.ask("DELETE /v1/"+path, "")
	}
}

func (n tour) queries() {
	n.get("version", "cluster", "members", "infrastructure", "systems?consistent=true", "status?traffic=true", "history?changes=true", "events?follow=false", "graph")
	n.get("usage", "usage/history?service=web", "usage/history?node=n1", "usage/report", "discovery/nodes", "discovery/services", "profile?kind=goroutine")
	n.ask("GET /metrics", "")
	n.must(n.AnnouncePermissions(n.t.Context()))
	for event, err := range n.Changes(n.t.Context()) {
		n.must(event, err)
		break
	}
	await(n.t, time.Minute, func() string {
		if !bytes.Contains(n.ask("GET /v1/logs?service=web&since=2020-01-01T00:00:00Z", ""), []byte("hello")) {
			return "web has written nothing"
		}
		return ""
	})
	if file, err := os.ReadFile(openAPIFile); !bytes.Equal(file, n.ask("GET /v1/openapi.json", "")) {
		n.t.Errorf("the node does not serve %s: %v", openAPIFile, err)
	}
}

func (n tour) membership(worker *testNode) {
	n.ask("POST /v1/cluster", `{"timing": "auto"}`)
	n.ask("POST /v1/whatif", `{"nodes": ["n1"]}`)
	n.ask("POST /v1/remove", `{"node": "w1", "dry_run": true}`)
	n.ask("POST /v1/drain/plan", `{"node": "w1"}`)
	n.ask("POST /v1/drain", `{"node": "w1"}`)
	n.ask("POST /v1/leave", `{"node": "w1"}`)
	worker.stop()
}
