package server

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// routesOfOutdatedState are all that a node answers while its State is outdated: they show what the upgrade waits for, and regain a quorum.
var routesOfOutdatedState = []string{"GET /v1/version", "GET /v1/entrance", "GET /v1/members", "GET /v1/events", "POST /v1/recover", "POST /v1/reconstruct"}

// upgradePatience is how long a request waits for the leader to upgrade an outdated State. In a new cluster that takes a moment.
const upgradePatience = 3 * time.Second

// afterUpgrade returns a handler for a route that refuses requests while State is outdated.
func (k *localStateView) afterUpgrade(pattern string, h http.HandlerFunc) http.HandlerFunc {
	if slices.Contains(routesOfOutdatedState, pattern) {
		return h
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if err := k.awaitUpgradeOfOutdatedState(r.Context()); err != nil {
			writeError(w, err)
			return
		}
		h(w, r)
	}
}

func (k *localStateView) awaitUpgradeOfOutdatedState(ctx context.Context) error {
	if wait.Retry(ctx, upgradePatience, 10*time.Millisecond, func() bool { return !k.State().IsOutdated() }) {
		return nil
	}
	const message = "the cluster state is from before release cb9a0d2, and no service starts until it is upgraded"
	if k.fsm.Leader() == "" {
		return &api.Error{Code: api.CodeNoQuorum, Message: message + ", which needs a leader",
			Hint: "Start this release on more than half of the voting nodes (voters). If they are lost for good, run isonomia recover."}
	}
	return &api.Error{Code: api.CodeNoQuorum, Message: message + "; the upgrade waits for " + namesOfNodesToUpgrade(k.State()),
		Hint: "Start this release on those nodes, or switch them off. See isonomia members."}
}

// deployableSource refuses new files until State is upgraded, because a leader with the latest release might plan them differently, or not at all.
// Until then, files that were deployed before keep the form in which they are stored, which that release can read.
func deployableSource(s *state.State, system string, source state.Source, packages map[string]string) (state.Source, error) {
	if s.IsUpgraded() {
		return source, nil
	}
	for _, in := range deploymentsOfSystem(s, system) {
		if hasSameFiles(in.Source, source) && maps.Equal(in.Packages, packages) {
			source.Files, source.Format = in.Source.Files, in.Source.Format
			return source, nil
		}
	}
	return source, upgradeUnfinished(s)
}

func upgradeUnfinished(s *state.State) error {
	return &api.Error{Code: api.CodeConflict, Message: "new files cannot be deployed until the cluster's upgrade has finished, which waits for " + namesOfNodesToUpgrade(s),
		Hint: "Upgrade those nodes with isonomia node upgrade, or remove one that is lost with isonomia remove NODE. Until then, you can restart, restore and roll back."}
}

func namesOfNodesToUpgrade(s *state.State) string {
	var names []string
	for _, n := range s.NodesToUpgrade() {
		names = append(names, n.Name)
	}
	if len(names) == 0 {
		return "the leader"
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
