package access

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestAuditOfActions(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]string{
		`deploy {"kind": "restart", "services": ["web"], "node": "n2"}`: "default/web restart web on n2",
		`deploy {"kind": "scale", "services": ["web"], "instances": 3}`: "default/web scale web to 3",
		`deploy {"kind": "rollback", "to": 4, "with_state": true}`:      "default/ rollback to generation 4, with state",
		`drain {"node": "n2"}`:                                          "/ drain n2",
		`drain {"node": "n2", "undo": true}`:                            "/ undo the drain of n2",
		`snapshots {"system": "shop", "service": "db"}`:                 "shop/db snapshot db",
		`restore {"service": "db", "generation": 7, "take_over": true}`: "default/db restore db from snapshot 7, by take-over",
	} {
		path, body, _ := strings.Cut(request, " ")
		req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/"+path, strings.NewReader(body))
		a, err := about(req)
		var e api.Event
		Guard{Record: func(noted api.Event) { e = noted }}.note(req, caller{}, a, "done")
		if !strings.HasPrefix(e.Message, path) { // programs match it
			t.Errorf("%s: the message %q does not begin with the route", request, e.Message)
		}
		if got := e.System + "/" + e.Service + " " + cmp.Or(e.Summary, e.Message); got != want+": done" || err != nil {
			t.Errorf("%s: %q, %v", request, got, err)
		}
	}
}
