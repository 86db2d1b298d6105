package drill

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func TestALoanCoversOnlyItsOrder(t *testing.T) {
	t.Parallel()
	own, foreign := snapshotstore.ID{1}, snapshotstore.ID{2}
	l := &backupReadGrant{node: "worker", packages: map[snapshotstore.ID]struct{}{own: {}},
		order: Order{ID: "order", Members: []Member{{Spec: state.InstanceSpec{System: "s", Service: "db", Container: "redis"}}}}}
	for _, test := range []struct {
		node string
		req  ObjectsRequest
		want bool
	}{
		{"worker", ObjectsRequest{"order", "s/db/redis", nil}, true},
		{"worker", ObjectsRequest{"order", "", []snapshotstore.ID{own}}, true},
		{"worker", ObjectsRequest{"order", "", []snapshotstore.ID{own, foreign}}, false},
		{"worker", ObjectsRequest{"order", "s/other/redis", nil}, false},
		{"worker", ObjectsRequest{"earlier", "s/db/redis", nil}, false},
		{"other", ObjectsRequest{"order", "s/db/redis", nil}, false},
	} {
		if l.allows(test.node, test.req) != test.want {
			t.Errorf("%+v", test)
		}
	}
}

func TestOnlyAWholeReportCounts(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{`{"Stage":"verifying"} {"Report":{"Verdict":"passed"}}`: true,
		`{"Stage":"verifying"}`: false, `{"Report":{"Verdict":"passed"`: false, `{"Report":{}}`: false} {
		if _, err := Follow(strings.NewReader(text), func(Message) {}); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}
