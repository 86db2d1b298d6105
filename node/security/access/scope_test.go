package access

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestRoleForOneSystem: the system counts that the handler will read, whatever else the request names.
func TestRoleForOneSystem(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.People = s.People.Set("key", state.Person{Name: "ann", Role: state.RoleDeployer, Systems: []string{"shop"}})
	guard := Guard{State: func() *state.State { return s }, Leader: func() string { return "" }, Refuse: func(http.ResponseWriter, error) {}, Record: func(api.Event) {}}
	ctx := context.WithValue(t.Context(), callerKey{}, caller{person: "key", name: "ann"})
	for _, tc := range []struct {
		needs              Right
		method, path, body string
		want               bool
	}{
		{Deploy, "POST", "/v1/secrets/reveal", `{"system": "shop"}`, true},
		{Deploy, "POST", "/v1/secrets/reveal?system=shop", `{"name": "key"}`, false},
		{Deploy, "POST", "/v1/deploy", `{"system": "shop", "SYSTEM": "other"}`, false},
		{Deploy, "POST", "/v1/deploy", `{"system": "shop", "role": 1, "system": "other"}`, false},
		{Deploy, "DELETE", "/v1/secrets/key?system=other", `{"system": "shop"}`, false},
		{Look, "POST", "/v1/plan", `{"system": "other"}`, false},
		{Look, "GET", "/v1/status", "", false},
		{Look, "GET", "/v1/status?system=shop", "", true},
		{Look, "GET", "/v1/members", "", true},
		{Look, "GET", "/v1/backup/status", "", true},
		{Look, "GET", "/v1/backup/status?system=shop", "", true},
		{Look, "GET", "/v1/backup/status?system=other", "", false},
	} {
		answered := false
		handler := guard.Protect(Rule{Needs: tc.needs, OfNoSystem: tc.path == "/v1/members" || strings.HasPrefix(tc.path, "/v1/backup/"), FiltersBySystem: true}, func(http.ResponseWriter, *http.Request) { answered = true })
		handler(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, tc.method, tc.path, strings.NewReader(tc.body)))
		if answered != tc.want {
			t.Errorf("%s %s %s: answered: %v", tc.method, tc.path, tc.body, answered)
		}
	}
}

func TestPatternsAndCopies(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.People = s.People.Set("key", state.Person{Name: "ci", Role: state.RoleDeployer, Systems: []string{"pr-*"}, CopiesOf: []string{"shop"}})
	ctx := context.WithValue(t.Context(), callerKey{}, caller{person: "key", name: "ci"})
	for system, want := range map[string][2]bool{"pr-12": {true, true}, "pr-1*": {true, true}, "shop": {false, true}, "pr": {}, "prod": {}, "p*": {}, "shop2": {}} {
		if got := [2]bool{MaySee(ctx, s, system), MayCopy(ctx, s, system)}; got != want {
			t.Errorf("may see and copy %s: %v", system, got)
		}
	}
	if revoked := (&state.State{}); MayCopy(ctx, revoked, "shop") {
		t.Error("a revoked user may make copies")
	}
}
