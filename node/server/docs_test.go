package server

import (
	"flag"
	"reflect"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/events"
	"github.com/isonomia-mesh/isonomia/node/server/openapi"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

var update = flag.Bool("update", false, "write the generated files")

// TestRoutesAreDocumented compares openapi.json with the routes.
func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	groups := New(Config{Cluster: &cluster.Client{}, Events: &events.Log{}}).routeGroups()
	login := reflect.TypeFor[remote.Login]()
	document, err := openapi.Document(t.Context(), openapi.Config{Root: "../..", Groups: groups, StatusOf: statusOf,
		RawFields: map[string]reflect.Type{"RemoteRequest.Login": login, "BackupSource.Login": login}})
	testkit.Check(t, err)
	testkit.CheckGenerated(t, "openapi.json", `(?s)^.*`, string(document), *update)
}
