package server

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRequestsTakeComposeNames(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.Systems = s.Systems.Set("shop", state.System{Intent: 1})
	s.Intents = s.Intents.Set(state.SystemKey("shop", 1), state.Intent{Source: state.Source{Files: map[string][]byte{api.ComposeModelFile: nil},
		Labels: map[string]string{"volume-db": "volume db", "volume-uploads": "volume uploads", "dir-conf": "mount ./conf", "my-app": "my_app"}}})
	for _, service := range []string{"db", "my-app"} { // only the history has them
		s.Specs = s.Specs.Set("n1/"+service, state.InstanceSpec{System: "shop", Service: service})
	}
	for _, c := range []struct{ request, want string }{
		{"GET /v1/logs?service=my_app,uploads,db&system=shop", "service=my-app%2Cvolume-uploads%2Cdb&system=shop"},
		{"GET /v1/snapshots?service=db&system=shop", "service=volume-db&system=shop"},
		{"GET /v1/snapshots?service=db&system=lab", "service=db&system=lab"},
		{`POST /v1/restore {"system":"shop","service":"./conf","generation":3,"with":[{"service":"db","generation":4}]}`,
			`{"generation":3,"service":"dir-conf","system":"shop","with":[{"service":"volume-db","generation":4}]}`},
		{`POST /v1/gc {"services":["db","uploads"],"system":"shop"}`, `{"services":["db","volume-uploads"],"system":"shop"}`},
		{`POST /v1/plan {"services":["volume:db"],"system":"shop"}`, `{"services":["volume-db"],"system":"shop"}`},
		{`POST /v1/builds {"system":"shop", "service":"uploads"}`, `{"system":"shop", "service":"uploads"}`},
		{`POST /v1/gc {"system":"shop","services":["uploads"]`, `{"system":"shop","services":["uploads"]`},
	} {
		parts := append(strings.SplitN(c.request, " ", 3), "")
		r := httptest.NewRequestWithContext(t.Context(), parts[0], parts[1], strings.NewReader(parts[2]))
		resolveNames(s, r)
		if body, _ := io.ReadAll(r.Body); r.URL.RawQuery+string(body) != c.want {
			t.Errorf("%s becomes %s%s, want %s", c.request, r.URL.RawQuery, body, c.want)
		}
	}
}
