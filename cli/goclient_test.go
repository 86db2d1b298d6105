package cli

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// newComposeNode returns a Compose project, and a node that accepts it after the given refusals.
func newComposeNode(t *testing.T, refusals ...api.Error) (n *deployNode, dir string) {
	t.Helper()
	n, dir = newDeployNode(t, refusals, settledEvents()...), t.TempDir()
	store, _ := storeNode(t)
	n.mux.Handle("POST /v1/objects/missing", store)
	n.mux.Handle("PUT /v1/objects", store)
	n.answer("GET /v1/members", api.Members{Members: []api.Member{{Name: "n1", Attributes: map[string]string{state.AttrOS: "linux", state.AttrArch: "arm64"}}}})
	n.answer("POST /v1/objects/image", api.ImageReply{})
	n.answer("POST /v1/deploy/compare", api.Differences{})
	n.mux.HandleFunc("POST /v1/project/outline", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.DeployedProject{Intent: uint64(n.asked("POST /v1/deploy")), Translation: &api.Translation{}})
	})
	img, err := random.Image(100, 1)
	testkit.Check(t, err)
	img, err = mutate.Config(img, v1.Config{Cmd: []string{"/x"}, Shell: []string{"/from-the-image", "-c"}})
	testkit.Check(t, err)
	testkit.Check(t, tarball.WriteToFile(filepath.Join(dir, "web.tar"), name.MustParseReference("web:1"), img))
	writeFiles(t, dir, map[string]string{"compose.yaml": "name: shop\nservices:\n  web:\n    image: ./web.tar\n    healthcheck: {test: check}\n"})
	return n, dir
}

func envWithOwnCache(t *testing.T) func(string) string {
	env := map[string]string{"XDG_CACHE_HOME": t.TempDir()}
	return func(name string) string { return env[name] }
}

// deployAsInTheManual is the example of docs/internals/API.md.
func deployAsInTheManual(t *testing.T, n *deployNode, dir string, edit func(*client.Change)) error {
	t.Helper()
	c, err := client.Connect(client.Config{Node: n.socket, Getenv: envWithOwnCache(t)})
	testkit.Check(t, err)
	defer c.Close()
	change, err := c.Prepare(t.Context(), dir, client.DeployOptions{})
	testkit.Check(t, err)
	edit(change)
	_, err = c.Apply(t.Context(), change)
	return err
}

func TestGoProgramDeploysAComposeProject(t *testing.T) {
	t.Parallel()
	t.Run("it sends what the command line sends", func(t *testing.T) {
		t.Parallel()
		n, dir := newComposeNode(t)
		testkit.Check(t, deployAsInTheManual(t, n, dir, func(*client.Change) {}))
		invoke(t, n.fakeNode, []string{"deploy", "--yes", "--node", n.socket, dir}, func(c *console) { c.getenv = envWithOwnCache(t) }).want(t, 0)
		program, command := n.proposals[0].PlanRequest, n.proposals[1].PlanRequest
		command.MergedWith = program.MergedWith
		if !reflect.DeepEqual(program, command) {
			t.Errorf("the program sent\n%+v\nand the command\n%+v", program, command)
		}
		if program.System != "shop" || program.Project == nil || !strings.Contains(string(program.Files["compose.hcl"]), "/from-the-image") {
			t.Errorf("system %s, project stored: %t, files %s", program.System, program.Project != nil, program.Files)
		}
	})
	t.Run("it merges with a newer deployment", func(t *testing.T) {
		t.Parallel()
		n, dir := newComposeNode(t, api.Error{Code: api.CodeOutdated, Message: "somebody else has deployed"})
		testkit.Check(t, deployAsInTheManual(t, n, dir, func(*client.Change) {}))
		if p := n.proposals; len(p) != 2 || *p[0].MergedWith != 0 || *p[1].MergedWith != 1 {
			t.Errorf("proposals: %+v", p)
		}
	})
	t.Run("it replaces no data without approval", func(t *testing.T) {
		t.Parallel()
		n, dir := newComposeNode(t)
		err := deployAsInTheManual(t, n, dir, func(ch *client.Change) { ch.ReplacesData = []string{"volume-data"} })
		if api.CodeOf(err) != api.CodeUsage || len(n.proposals) > 0 {
			t.Errorf("%v, after the proposals %+v", err, n.proposals)
		}
	})
}
