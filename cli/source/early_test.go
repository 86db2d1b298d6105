package source

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestPlanEarly(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("# a line\n", api.LargeModel)
	for _, c := range []struct {
		name, model string
		then        func(*api.PlanRequest)
		fails       bool // the early request
		early       bool // a request is expected before the caller's
		confirmed   bool // the node finds the model self-contained
		checked     bool
		want        uint64 // the number of the request whose plan the caller gets
	}{
		{name: "the same", model: large, early: true, want: 1},
		{name: "self-contained", model: large, confirmed: true, early: true, checked: true, want: 1},
		{name: "it may name a file", model: large + `file("a")`, confirmed: true, early: true, want: 2},
		{name: "no packages", model: large, then: func(r *api.PlanRequest) { r.Packages = map[string]string{} }, early: true, want: 1},
		{name: "packages", model: large, then: func(r *api.PlanRequest) { r.Packages = map[string]string{"web": "tree"} }, early: true, want: 2},
		{name: "a file that the model names", model: large, then: func(r *api.PlanRequest) { r.Files["web.conf"] = nil }, early: true, want: 2},
		{name: "an error", model: large, fails: true, early: true, want: 2},
		{name: "small", model: "# a line\n", want: 1},
		{name: "it names its system", model: large + `system = "shop"`, want: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Uint64
			arrived, callers := make(chan struct{}, 3), t.Context()
			ask := func(ctx context.Context, req api.PlanRequest) (api.Plan, error) {
				n := asked.Add(1)
				if req.ParseOnly != (n == 1 && strings.Contains(c.model, "file(")) {
					t.Errorf("request %d only parses: %t", n, req.ParseOnly)
				}
				arrived <- struct{}{}
				if early := ctx != callers; early != (c.early && n == 1) {
					t.Errorf("request %d is early: %t", n, early)
				} else if early && c.fails {
					return api.Plan{}, errors.New("no leader")
				}
				return api.Plan{Base: n, SelfContained: c.confirmed}, nil
			}
			req, files := api.PlanRequest{System: "default"}, map[string][]byte{"services.hcl": []byte(c.model)}
			plan, checked := PlanEarly(callers, ask, req, files)
			if checked != c.checked {
				t.Errorf("checked: %t", checked)
			}
			if c.early {
				<-arrived
			}
			if req.Files = files; c.then != nil {
				c.then(&req)
			}
			for _, want := range []uint64{c.want, c.want + 1} { // the second call follows a stale plan
				if p, err := plan(callers, req); err != nil || p.Base != want {
					t.Errorf("got the plan of request %d, want %d; error %v", p.Base, want, err)
				}
			}
		})
	}
}
