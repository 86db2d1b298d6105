package view

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ShownKind returns the command that has made a generation of an intent. State has a restore, and what a one-off command needs, as deployments.
func ShownKind(kind string, in state.Intent) string {
	switch {
	case kind == state.KindDeploy && in.Restores:
		return api.KindRestore
	case kind == state.KindDeploy && in.ForOneOff:
		return api.KindRun
	}
	return kind
}

// GenerationDiff returns what a generation changed, with at most limit changes. It returns nil if that is no longer known.
func GenerationDiff(s *state.State, g state.Generation, limit int) *api.GenerationDiff {
	changes, ok := plan.ChangesOf(s, g)
	if !ok {
		return nil
	}
	out := &api.GenerationDiff{Summary: formatChangeCounts(changes), Changes: []api.Change{}, Omitted: max(0, len(changes)-limit)}
	if g.Kind == state.KindRun { // a run replaces the job's instance, but that is not what a person has done
		out.Summary = ""
		for i := range changes {
			changes[i].Action, changes[i].Reasons = diff.ActStart, []string{"the job was run by hand"}
		}
	}
	if out.Ingress = IngressChanges(g.Ingress); len(out.Ingress) > 0 {
		out.Summary = strings.TrimPrefix(out.Summary+", ingress changed", ", ")
	}
	reader := Reader(s, g.System)
	for _, c := range changes[:len(changes)-out.Omitted] {
		out.Changes = append(out.Changes, api.Change{Action: string(c.Action), Service: c.Service, Index: c.Index, Node: s.NodeName(c.Node), From: s.NodeName(c.From),
			Reasons: append([]string{}, reader.PrepareAll(c.Reasons)...), Image: c.Image, Label: reader.Labels.Services[c.Service]})
	}
	return out
}

func formatChangeCounts(changes []diff.Change) string {
	counts := map[diff.Action]int{}
	for _, c := range changes {
		counts[c.Action]++
	}
	var parts []string
	for _, kind := range []struct {
		action diff.Action
		word   string
	}{{diff.ActStart, "added"}, {diff.ActRestart, "replaced"}, {diff.ActMove, "moved"}, {diff.ActStop, "removed"}} {
		if n := counts[kind.action]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, kind.word))
		}
	}
	return strings.Join(parts, ", ")
}

// DeployFailure returns the failed instance that caused a generation to be rolled back, or nil if there is none.
func DeployFailure(s *state.State, g state.Generation) *api.DeployFailure {
	in, _ := s.Intent(g.System, g.Intent)
	if in.Failed.Service == "" || g.Number != in.Last {
		return nil
	}
	rollback, _ := s.Generation(g.System, g.Number+1)
	return &api.DeployFailure{Service: in.Failed.Service, Node: in.Failed.Node, Output: in.Failed.Output, At: rollback.At}
}
