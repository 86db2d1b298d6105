package server

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/route"
)

// reportsFailure matches the names of the fields with which an answer can say that work has failed.
var reportsFailure = regexp.MustCompile(`^(Errors?|Failures?|Failed|Problems|Unreached)$`)

// notOfTheRequest lists such fields that say nothing about the request's own work, with the reason.
var notOfTheRequest = map[string]string{
	"Remote.Failure":      "is about an earlier backup",
	"Certificate.Failure": "is about an earlier order",
	"SurveyedNode.Error":  "a cluster is rebuilt without the nodes that do not answer",
	"HostPathCopy.Error":  "says why a later import would fail",
	"NodeDisk.Error":      "is what the query has found",
}

// failedAnswers returns, for each field that reports a failure, a value of the type in which only that field is set.
func failedAnswers(of reflect.Type, seen ...reflect.Type) map[string]reflect.Value {
	all := map[string]reflect.Value{}
	for _, outer := range seen {
		if outer == of {
			return all
		}
	}
	switch of.Kind() {
	case reflect.Pointer, reflect.Slice:
		for name, inner := range failedAnswers(of.Elem(), append(seen, of)...) {
			all[name] = containing(of, inner)
		}
	case reflect.Struct:
		for field := range of.Fields() {
			var inner map[string]reflect.Value
			if reportsFailure.MatchString(field.Name) {
				inner = map[string]reflect.Value{of.Name() + "." + field.Name: saying(field.Type, "the cause")}
			} else {
				inner = failedAnswers(field.Type, append(seen, of)...)
			}
			for name, value := range inner {
				all[name] = reflect.New(of).Elem()
				all[name].FieldByIndex(field.Index).Set(value)
			}
		}
	default:
	}
	return all
}

func containing(pointerOrSlice reflect.Type, v reflect.Value) reflect.Value {
	if pointerOrSlice.Kind() == reflect.Slice {
		return reflect.Append(reflect.Zero(pointerOrSlice), v)
	}
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	return p
}

func saying(of reflect.Type, cause string) reflect.Value {
	switch {
	case of == reflect.TypeFor[api.Error]():
		return reflect.ValueOf(api.Error{Message: cause})
	case of.Kind() == reflect.String:
		return reflect.ValueOf(cause).Convert(of)
	}
	return containing(of, saying(of.Elem(), cause))
}

// auditOf returns the audit entries of a request to a route, if it has this handler.
func auditOf(ctx context.Context, n *Server, rt route.Route, handler http.HandlerFunc) (entries []api.Event) {
	guard := access.Guard{State: func() *state.State { return &state.State{} }, Leader: func() string { return "" }, Record: func(e api.Event) { entries = append(entries, e) }}
	method, path, _ := strings.Cut(rt.Pattern, " ")
	defer func() { _ = recover() }() // as net/http does
	guard.Protect(ruleOf(rt, n.judges()), handler)(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, path, strings.NewReader("{}")))
	return entries
}

func answering(lines ...any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for _, line := range lines {
			_ = json.NewEncoder(w).Encode(line)
		}
	}
}

// TestNoFailureIsAuditedAsDone lets each audited route fail in each way that its answer can express. A new route that fails with a status of success
// needs a judge in outcomes.go.
func TestNoFailureIsAuditedAsDone(t *testing.T) {
	t.Parallel()
	n := New(Config{Cluster: &cluster.Client{}})
	unseen, byID := n.judges(), map[string]route.Route{}
	expectFailure := func(rt route.Route, how string, handler http.HandlerFunc, cause string) {
		t.Helper()
		entries := auditOf(t.Context(), n, rt, handler)
		if len(entries) != 1 || entries[0].Outcome != api.AuditFailed || !strings.Contains(entries[0].Summary, ": failed: ") || !strings.Contains(entries[0].Summary, cause) ||
			strings.Contains(entries[0].Message, ": done") {
			t.Errorf("%s, with %s: %+v", rt.Pattern, how, entries)
		}
	}
	for _, group := range n.routeGroups() {
		for _, rt := range group.Routes {
			refuse := func(w http.ResponseWriter, _ *http.Request) {
				writeError(w, &api.Error{Code: api.CodeFailed, Message: "the cause"})
			}
			entries := auditOf(t.Context(), n, rt, refuse)
			if len(entries) == 0 {
				continue
			}
			if action, _, _ := strings.Cut(entries[0].Summary, ": failed"); action == "" || strings.Contains(action, "/") {
				t.Errorf("%s is recorded as %q, which names no action", rt.Pattern, action)
			}
			byID[rt.ID] = rt
			delete(unseen, rt.ID)
			expectFailure(rt, "an error", refuse, "the cause")
			expectFailure(rt, "a cut answer", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "cut off")
			switch {
			case rt.ID == "forward", rt.ID == "streamAudit": // they have succeeded once they begin
			case rt.Answer.Upgrades:
				expectFailure(rt, "an exit code", answering(api.ExecEnd{Code: 3}), "exit code 3")
				expectFailure(rt, "a command that does not start", answering(api.ExecEnd{Error: &api.Error{Message: "the cause"}}), "the cause")
				expectFailure(rt, "no end", answering(), "cut off")
			case rt.Answer.Type != nil:
				var progress []any
				if rt.Answer.Media[0] == route.MediaStream {
					progress = append(progress, reflect.New(rt.Answer.Type).Interface())
					expectFailure(rt, "no last line", answering(progress...), "cut off")
				}
				for field, answer := range failedAnswers(rt.Answer.Type) {
					if notOfTheRequest[field] == "" {
						expectFailure(rt, field, answering(append(progress, answer.Interface())...), "the cause")
					}
				}
			}
		}
	}
	for id := range unseen {
		t.Errorf("%s has a judge, but is no audited route", id)
	}

	for _, verdict := range []api.DrillVerdict{api.DrillFailed, api.DrillShrunk, api.DrillUntried} {
		expectFailure(byID["runDrill"], string(verdict), answering(api.DrillEvent{Result: &api.Drill{Verdict: verdict, Reason: "the cause"}}), "the cause")
	}
	refused := &api.SiteRecovery{Systems: []api.RecoveredSystem{{Action: api.RecoveryRefuse, Reason: "the cause"}}}
	expectFailure(byID["recoverSite"], "a refused system", answering(api.RecoveryEvent{Result: refused}), "the cause")
	expectFailure(byID["checkStores"], "lost data", answering([]api.NodeCheck{{Lost: []string{"the cause"}}}), "the cause")
	for id, answer := range map[string]any{"abort": api.DeployReply{}, "drainNode": api.Node{}, "renewCertificate": api.Certificate{}, "recoverSite": api.RecoveryEvent{Result: &api.SiteRecovery{}}} {
		if got := auditOf(t.Context(), n, byID[id], answering(answer)); len(got) != 1 || got[0].Outcome != api.AuditAccepted {
			t.Errorf("the work of %s only begins with its answer: %+v", id, got)
		}
	}
	left, leave := context.WithCancel(t.Context())
	leave()
	if got := auditOf(left, n, byID["runDrill"], answering(api.DrillEvent{Step: "download"})); len(got) != 1 || got[0].Outcome != api.AuditUnknown {
		t.Errorf("a drill goes on without its client: %+v", got)
	}
}

// A restart shares the intent of the deployment before it, whose outcome is therefore not always that of the restart.
func TestResultOfARestart(t *testing.T) {
	t.Parallel()
	for want, test := range map[string]struct {
		intent, own state.Outcome
		next        string // the kind of the following generation
	}{
		"":     {intent: state.Running},
		"done": {intent: state.Stuck, own: state.Settled, next: state.KindAdapt},
		"failed: it is stuck, and is being retried": {intent: state.Stuck},
		"failed: another deployment replaced it":    {intent: state.Settled, own: state.Superseded},
		"failed: the restart was refused: no space": {intent: state.Settled, next: state.KindAuto},
	} {
		s := &state.State{}
		s.Systems = s.Systems.Set("shop", state.System{Generation: 3})
		s.Intents = s.Intents.Set(state.SystemKey("shop", 1), state.Intent{Outcome: test.intent})
		s.Gens = s.Gens.Set(state.SystemKey("shop", 2), state.Generation{System: "shop", Number: 2, Intent: 1, Kind: state.KindRestart, Outcome: test.own})
		s.Gens = s.Gens.Set(state.SystemKey("shop", 3), state.Generation{System: "shop", Number: 3, Intent: 1, Kind: test.next, Why: "no space"})
		if got, _ := deploymentResultIn(s, api.DeployReply{System: "shop", Intent: 1, Generation: 2}); got.String() != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
