package access

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestAuditOfActions(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]string{
		`deploy deploy {"kind": "deploy"}`:                                                   "default/ deploy",
		`deploy deploy {"kind": "restart", "services": ["web"], "node": "n2"}`:               "default/web restart web on n2",
		`deploy deploy {"kind": "scale", "services": ["web"], "instances": 3}`:               "default/web scale web to 3",
		`deploy deploy {"kind": "rollback", "to": 4, "with_state": true}`:                    "default/ rollback to generation 4, with state",
		`drainNode drain {"node": "n2"}`:                                                     "/ drain n2",
		`drainNode drain {"node": "n2", "undo": true}`:                                       "/ undo the drain of n2",
		`takeSnapshot snapshots {"system": "shop", "service": "db"}`:                         "shop/db snapshot db",
		`restore restore {"service": "db", "generation": 7, "take_over": true}`:              "default/db restore db from snapshot 7, by take-over",
		`restore restore {"service": "db", "with": [{"service": "files"}], "dry_run": true}`: "default/db restore db, with files",
		`promote promote {"service": "db", "to": "n2"}`:                                      "default/db promote a replica of db to n2",
		`restorePath restore/path {"service": "db", "path": "a/b", "generation": 2}`:         "default/db restore db:a/b from snapshot 2",
		`salvage snapshots/salvage {"service": "db"}`:                                        "default/db list the lost writes of db",
		`salvage snapshots/salvage {"service": "db", "dismiss": true}`:                       "default/db dismiss the lost writes of db",
		`salvage snapshots/salvage {"service": "db", "paths": ["a", "b"]}`:                   "default/db recover the lost writes of db: a b",
		`removeNode remove {"node": "n2", "dry_run": true}`:                                  "/ remove the node n2 (dry run)",
		`recoverQuorum recover {}`:                                                           "/ recover the quorum (dry run)",
		`importSecrets secrets/import {"values": {"pin": "MTIzNA==", "key": "MQ=="}}`:        "/ set the secrets key pin",
		`invitePerson people {"name": "ann", "role": "reader"}`:                              "/ invite ann as reader",
		`runDrill drills {"service": "db", "remote": "far"}`:                                 "default/db drill db from remote far",
		`other other {"name": "x"}`:                                                          "/ do the other thing: x",
	} {
		parts := strings.SplitN(request, " ", 3)
		var e api.Event
		guard := Guard{State: func() *state.State { return &state.State{} }, Leader: func() string { return "" }, Record: func(noted api.Event) { e = noted }}
		guard.Protect(Rule{Needs: Deploy, Operation: parts[0], Summary: "Do the other thing"}, func(http.ResponseWriter, *http.Request) {})(httptest.NewRecorder(),
			httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/"+parts[1], strings.NewReader(parts[2])))
		if !strings.HasPrefix(e.Message, parts[1]) { // programs match it
			t.Errorf("%s: the message %q does not begin with the route", request, e.Message)
		}
		if got := e.System + "/" + e.Service + " " + e.Summary; got != want+": done" {
			t.Errorf("%s: %q", request, got)
		}
	}
}

func TestSignInsAreRecordedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &state.State{}
		s.Nodes = s.Nodes.Set("n1", state.Node{ID: "n1", Server: true})
		for _, token := range []state.APIToken{{ID: "ci", Name: "ci"}, {ID: "job", Name: "job", Maker: "ci"}, {ID: "board", Name: "board", Owner: "ann", Maker: "key"}} {
			token.Role, token.Expires = state.RoleReader, time.Now().Add(24*time.Hour)
			s.APITokens = s.APITokens.Set(token.ID, token)
		}
		var noted []string
		handler := Guard{Node: "n1", State: func() *state.State { return s }, Leader: func() string { return "" }, SignIns: new(SignIns),
			Record: func(e api.Event) { noted = append(noted, e.By+" of "+e.Owner+" at "+e.From) }}.Protect(Rule{Needs: Look}, func(http.ResponseWriter, *http.Request) {})
		visit := func(token, from string, then time.Duration) {
			handler(httptest.NewRecorder(), httptest.NewRequestWithContext(WithToken(t.Context(), s, token, from), http.MethodGet, "/v1/status", nil))
			time.Sleep(then)
		}
		visit("board", "desk:1", signInPause)
		visit("board", "desk:2", signInPause)
		visit("board", "phone:3", time.Second)
		visit("board", "desk:4", 0)
		visit("job", "desk:5", 0)
		if got := strings.Join(noted, ", "); got != "token:board of ann at desk:1, token:board of ann at phone:3, token:board of ann at desk:4, token:job of token:ci at desk:5" {
			t.Error(got)
		}
	})
}

func TestEndOfASessionIsFoundInAnyPieces(t *testing.T) {
	t.Parallel()
	var stream bytes.Buffer
	frames := api.NewFrames(&stream)
	_, _, _ = frames.Send(api.FrameOutput, []byte{api.FrameEnd, 0, 0, 0, 2, '{', '}'}), frames.Send(api.FrameErrors, nil), frames.SendJSON(api.FrameEnd, api.ExecEnd{Code: 3})
	for size := 1; size <= stream.Len(); size++ {
		var c sessionConn
		for piece := range slices.Chunk(stream.Bytes(), size) {
			c.scan(piece)
		}
		if string(c.end) != `{"code":3}` {
			t.Errorf("in pieces of %d bytes: %q", size, c.end)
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
		guard.Protect(Rule{Needs: Deploy}, nil)(httptest.NewRecorder(), req)
		if size := len(fmt.Sprint(noted)); len(noted) != entries || size > 5*maxAuditFieldLength {
			t.Errorf("%s: %d entries of %d bytes", role, len(noted), size)
		}
	}
}
