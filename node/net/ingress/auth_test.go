package ingress

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// judges answers with the status in the request's Authorization.
func judges(w http.ResponseWriter, r *http.Request) {
	verdict := r.Header.Get("Authorization")
	if verdict == "hang" {
		<-r.Context().Done()
	}
	status, err := strconv.Atoi(verdict)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	for name, value := range map[string]string{"X-User": "ann", "X-Unlisted": "1", "Set-Cookie": "renewed=1", "Location": "/login"} {
		w.Header().Set(name, value)
	}
	w.WriteHeader(status)
	describes(w, r)
}

func (f *fixture) guard() {
	f.lead("login", newInstance(f.t, "a", judges).Upstream)
	f.publish(func(s *routing.Site) {
		s.AuthHeaders = []string{"X-User", "X-Groups"}
		s.Paths[0].Auth = &state.ForwardAuth{Service: "login", URI: "/verify?v=1", Headers: s.AuthHeaders}
		s.Paths = []routing.Path{to("/public", "web"), s.Paths[0]}
	})
}

func TestForwardAuth(t *testing.T) {
	t.Parallel()
	f := start(t, func(w http.ResponseWriter, r *http.Request) { describes(w, r); io.Copy(w, r.Body) })
	f.guard()
	own := []string{"X-User: own", "X-Groups: own", "x_groups: own", "X.Groups: own", "Remote-User: own", "Remote.User: own", "X-Forwarded-Uri: /own", "X.Forwarded.For: own",
		"Connection: X-User"}
	a := f.open(head("POST /a", append(own, "Authorization: 200", "Content-Length: 5")...) + "order").answer()
	mentionsAll(t, a.body, "POST shop.test/a", "X-User: ann", "order", "!own", "!Unlisted")
	equal(t, "what the visitor learns", a.header.Get("Set-Cookie")+a.header.Get("X-User"), "renewed=1")
	mentionsAll(t, f.ask("GET /public", own...).body, "GET shop.test/public", "!own")

	a = f.ask("DELETE http://SHOP.test./a?b", append(own, "Authorization: 302")...)
	equal(t, "the way to the login", fmt.Sprint(a.status, a.header["Location"]), "302 [/login]")
	mentionsAll(t, a.body, "GET shop.test/verify?v=1", "X-Forwarded-Method: DELETE", "X-Forwarded-Uri: /a?b", "X-Forwarded-Host: shop.test\r", "!own")
}

func TestOnlyAPathsOwnLoginNamesTheVisitor(t *testing.T) {
	t.Parallel()
	f := start(t, describes)
	f.guard()
	f.lead("partners", newInstance(t, "b", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-User", "admin") }).Upstream)
	f.publish(func(s *routing.Site) {
		s.Paths = []routing.Path{to("/partners", "web"), to("/", "web")}
		for i, login := range []string{"partners", "login"} {
			s.Paths[i].Auth = &state.ForwardAuth{Service: login, URI: "/", Headers: []string{"X-User"}}
		}
	})
	mentionsAll(t, f.ask("GET //partners/x", "Authorization: 200").body, "X-User: ann", "!admin")
}

func TestForwardAuthFailsClosed(t *testing.T) {
	t.Parallel()
	var reached atomic.Int32
	count := func(http.ResponseWriter, *http.Request) { reached.Add(1) }
	f, impatient := start(t, count), start(t, count, func(l *limits) { l.auth = 50 * time.Millisecond })
	f.guard()
	impatient.guard()
	for verdict, want := range map[string]int{"401": 401, "404": 404, "304": 304, "500": 503, "101": 503, "crash": 503} {
		equal(t, verdict, f.ask("GET /", "Authorization: "+verdict, "Connection: Upgrade", "Upgrade: websocket").status, want)
	}
	for path, want := range map[string]int{"/public/../a": 400, "/%70ublic": 401, "/public%2Fa": 401} {
		equal(t, path, f.ask("GET "+path, "Authorization: 401").status, want)
	}
	equal(t, "it hangs", impatient.ask("GET /", "Authorization: hang").status, 503)
	f.set("login", routing.Route{})
	equal(t, "it is stopped", f.ask("GET /", "Authorization: 200").status, 503)
	equal(t, "requests at the service", reached.Load(), 0)
	tally := f.Tally(accesslog.TallyQuery{Ages: []time.Duration{time.Hour}}).Of("shop", "web", 1)[0]
	equal(t, "requests without a verdict", tally.NoVerdict, 4)
	equal(t, "requests that speak against the service", tally.Failed, 0)
}
