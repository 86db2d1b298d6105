package access

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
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
		`restore {"service": "db", "with": [{"service": "files"}]}`:     "default/db restore db, with files",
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

func TestRefusalsLeaveRoomInTheAuditLog(t *testing.T) {
	t.Parallel()
	body := fmt.Sprintf(`{"system": %q, "service": %[1]q}`, strings.Repeat("x", 1<<16))
	for role, entries := range map[string]int{state.RoleReader: 1, state.RoleMetrics: 0} {
		s := &state.State{}
		s.APITokens = s.APITokens.Set("id", state.APIToken{Role: role})
		var noted []api.Event
		guard := Guard{State: func() *state.State { return s }, Leader: func() string { return "" }, Refuse: func(http.ResponseWriter, error) {},
			Record: func(e api.Event) { noted = append(noted, e) }}
		req := httptest.NewRequestWithContext(WithToken(t.Context(), s, "id", ""), http.MethodPost, "/v1/restore", strings.NewReader(body))
		guard.Protect(Deploy, false, nil)(httptest.NewRecorder(), req)
		if size := len(fmt.Sprint(noted)); len(noted) != entries || size > 5*maxAuditFieldLength {
			t.Errorf("%s: %d entries of %d bytes", role, len(noted), size)
		}
	}
}
