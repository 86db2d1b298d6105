package change

import (
	"fmt"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// A start or a restart may bring new packages for the mounted files of a Compose project. It then is a deployment of the same model, so that a
// rollback can undo the edits.

// withEditedMounts returns the intent with the request's packages, which must all be those of mounted files.
func withEditedMounts(in state.Intent, req api.PlanRequest) (state.Intent, error) {
	if req.MergedWith != nil && *req.MergedWith != in.Number {
		return in, outdated(in.System)
	}
	isMount := map[string]bool{}
	for service := range in.Source.Labels {
		if _, is := (label.Set{Services: in.Source.Labels}).MountedPath(service); is {
			isMount[service], isMount[state.ListingKey(service)] = true, true
		}
	}
	for _, key := range state.SortedKeys(req.Packages) {
		if !isMount[key] || in.Packages[key] == "" || req.Kind != state.KindRestart && req.Kind != state.KindStart {
			return in, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a %s cannot replace the package %.80q", req.Kind, key), Hint: "Deploy the project instead."}
		}
	}
	in.Packages = maps.Clone(in.Packages)
	maps.Copy(in.Packages, req.Packages)
	return in, nil
}

// redeployment returns the draft that deploys an intent's model again.
func redeployment(s *state.State, in state.Intent, why string) diff.Draft {
	return diff.Draft{Kind: state.KindDeploy, Source: in.Source, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled, Why: why,
		KeepsRunning: query.HasNothingToGoBackTo(s, in.System)}
}

func outdated(system string) error {
	return &api.Error{Code: api.CodeOutdated, Message: "somebody else has deployed " + system + " since this request was prepared", Hint: "Run the command again."}
}
