package node

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// tryCallsAsWorker makes every declared call about the service "theirs", which the worker has nothing to do with. It
// copies the answers to read. A call is denied unless it is listed here, so no declaration widens a right unnoticed.
func tryCallsAsWorker(ctx context.Context, t *testing.T, worker, manager *testNode, read io.Writer) {
	t.Helper()
	type outcome string
	const denied, answered, failed outcome = "denied", "answered", "failed"
	const component, service = "default/theirs/process", `{"system":"default","service":"theirs"}`
	cases := map[string]struct {
		want outcome
		body string
	}{
		"/raft/index": {answered, ""}, "/survey": {answered, ""}, "/gossip": {answered, ""}, "/journal": {answered, ""},
		"/observed": {answered, ""}, "/unanswered": {answered, ""}, "/addresses": {answered, ""}, "/transfers": {answered, ""}, "/outage": {answered, ""},
		"/usage": {answered, "{}"}, "/usage/history": {answered, "{}"}, "/usage/report": {answered, "{}"}, "/https": {answered, "{}"}, "/proxy": {answered, "{}"},
		"/metrics": {answered, "false"}, "/with-files": {answered, "[]"}, "/round-trip": {answered, `"x"`}, "/logins": {answered, "{}"}, "/tally": {answered, "{}"}, "/visits": {answered, "{}"}, "/pressure": {answered, "{}"},

		"/sign":             {answered, string(manager.id.Public())},
		"/sign-https":       {answered, "{}"},            // by the CA of workers
		"/certificate-keys": {answered, `["shop.test"]`}, // for the hosts that it serves
		"/objects":          {answered, ""},              // without any; see hostile.objects
		"/deltas":           {failed, ""},
		"/approved-host":    {failed, `{"system":"default","host":"a.test"}`}, // it serves no ingress with approve_hosts
		"/tail":             {failed, ""},
		"/raft/forward":     {failed, ""},        // see hostile.commands
		"/lease":            {failed, "999"},     // not its epoch
		"/promise":          {failed, component}, // it is no primary
		"/meet":             {failed, "{}"},      // without a ticket

		"/state-key":         {denied, strconv.Quote(component)},
		"/replication":       {denied, `{"kind":"offer","component":"` + component + `"}`},
		"/deposit":           {denied, "{}"},
		"/deposited-objects": {denied, "\xa0"},
		"/drill-objects":     {denied, "{}"},
		"/warm":              {denied, `["default","theirs","process"]`},
		"/own-files":         {denied, service},
		"/own-files/survey":  {denied, service},
		"/ahead":             {denied, service},
		"/cut":               {denied, service},
		"/progress":          {denied, service},
		"/visit":             {denied, service},
		"/lock":              {denied, service},
	}
	for _, call := range manager.api.PeerCalls() {
		method, path, _ := strings.Cut(call.Pattern, " ")
		if method == http.MethodGet && !call.Idempotent {
			t.Errorf("%s is not idempotent, but net/http may repeat it", call.Pattern)
		}
		tc := cases[path]
		delete(cases, path)
		raw := rpc.Call[rpc.Text, []byte](call).WithQuery(url.Values{"of": {component}})
		answer, err := rpc.Ask(ctx, raw, worker.peers, manager.id.ID, rpc.Text(tc.body))
		_, _ = read.Write(answer)
		got := failed
		if err == nil {
			got = answered
		} else if api.CodeOf(err) == api.CodeDenied {
			got = denied
		}
		if want := cmp.Or(tc.want, denied); got != want {
			t.Errorf("%s: %s, want %s: %v", call.Pattern, got, want, err)
		}
	}
	for path := range cases {
		t.Errorf("%s is not served, but earlier releases call it", path)
	}
}
