package server

import (
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
)

// TestRoutesAreDocumented compares the table of docs/API.md with the routes and the roles that they need.
func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/API.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([A-Z]+ /[^`]+)` \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = row[2]
	}
	leastRole := map[access.Right]string{
		access.Look: state.RoleReader, access.See: state.RoleReader, access.Deploy: state.RoleDeployer, access.Operate: state.RoleAdmin,
	}
	served := map[string]string{}
	for right, routes := range (&Server{streams: &streams{}}).Routes() {
		for pattern := range routes {
			served[pattern] = leastRole[right]
		}
	}
	delete(served, "POST /v1/compose") // for nodes only
	if diff := cmp.Diff(served, documented); diff != "" {
		t.Errorf("docs/API.md (-served +documented):\n%s", diff)
	}
}
