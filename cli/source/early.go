package source

import (
	"bytes"
	"context"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Planner asks a node for a plan.
type Planner func(context.Context, api.PlanRequest) (api.Plan, error)

// earlyPatience is how long the command waits for the node before it parses a model itself, which may have errors to show.
const earlyPatience = 2 * time.Second

// PlanEarly sends a large model to the node at once, and returns the Planner for the requests that follow.
//
// If the model may name local files, the node only parses it, while the command does the same. Otherwise PlanEarly waits for
// the plan, which the Planner gives to its first caller if the request is still the same. checked reports whether the node
// found the model self-contained, so that the command need not parse it.
func PlanEarly(ctx context.Context, ask Planner, early api.PlanRequest, files map[string][]byte) (_ Planner, checked bool) {
	if early.Files = maps.Clone(files); !early.IsLarge() || mayNameSystem(files) { // the parser adds to files
		return ask, false
	}
	early.ParseOnly = mayNameFiles(files)
	ctx, cancel := context.WithCancel(ctx)
	var plan api.Plan
	var err error // the second request meets it again
	answered, used := make(chan struct{}), false
	go func() {
		defer close(answered)
		plan, err = ask(ctx, early)
	}()
	if !early.ParseOnly {
		select {
		case <-answered:
			checked = err == nil && plan.SelfContained
		case <-time.After(earlyPatience):
		}
	}
	return func(ctx context.Context, req api.PlanRequest) (api.Plan, error) {
		defer cancel()
		if len(req.Packages) == 0 {
			req.Packages = nil
		}
		if !used && reflect.DeepEqual(req, early) {
			if <-answered; err == nil {
				used = true
				return plan, nil
			}
		}
		return ask(ctx, req)
	}, checked
}

// mayNameFiles reports whether a model has a word with which it could name a package or a file. The command has to send those.
func mayNameFiles(files map[string][]byte) bool {
	for _, text := range files {
		if bytes.Contains(text, []byte("package")) || bytes.Contains(text, []byte("image")) {
			return true
		}
	}
	return config.UsesTexts(files)
}

var systemAttribute = regexp.MustCompile(`system"?\s*[=:]`)

// mayNameSystem reports whether only the parser knows the system. A request for another one could be refused, and recorded as such.
func mayNameSystem(files map[string][]byte) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(files)), systemAttribute.Match)
}
