package server

import (
	"flag"
	"os"
	"reflect"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/events"
	"github.com/isonomia-mesh/isonomia/node/internal/api/openapi"
)

var update = flag.Bool("update", false, "write the generated files")

// TestRoutesAreDocumented compares openapi.json and the table of docs/reference/API.md with the routes.
func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	groups := New(Config{Identity: &mesh.Identity{}, Events: &events.Log{}}).routeGroups()
	login := reflect.TypeFor[remote.Login]()
	document, err := openapi.Document(t.Context(), openapi.Config{Root: "../..", Groups: groups, StatusOf: statusOf,
		RawFields: map[string]reflect.Type{"RemoteRequest.Login": login, "BackupSource.Login": login}})
	if err != nil {
		t.Fatal(err)
	}
	checkGenerated(t, "openapi.json", `(?s)^.*`, string(document))
	checkGenerated(t, "../../docs/reference/API.md", `\| route \| role \|(.+\n)+`, openapi.Markdown(groups))
}

// checkGenerated compares the part of a file that matches pattern with want. With -update it replaces that part.
func checkGenerated(t *testing.T, path, pattern, want string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	part := regexp.MustCompile(pattern)
	if *update {
		text = part.ReplaceAllLiteral(text, []byte(want))
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(string(part.Find(text)), want); diff != "" {
		t.Errorf("%s is stale: run go generate ./node/server (-file +generated):\n%s", path, diff)
	}
}
