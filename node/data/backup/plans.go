package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Plan reports which backups and snapshots would be lost by changing, pruning or removing a remote.
func (m *Manager) Plan(ctx context.Context, req api.RemotePlanRequest) (api.RemotePlan, error) {
	switch {
	case req.Set != nil:
		return m.planRemoteChange(ctx, *req.Set)
	case req.Prune != nil:
		return m.planPrune(ctx, *req.Prune)
	case req.Remove == "":
		return api.RemotePlan{}, &api.Error{Code: api.CodeUsage, Message: "the request must contain one of the fields set, prune and remove"}
	}
	s := m.cfg.Replica.State()
	_, err := Named(s, req.Remove)
	return planRemoteRemoval(s, req.Remove), err
}

func planRemoteRemoval(s *state.State, name string) api.RemotePlan {
	p := api.RemotePlan{Remote: name, Snapshots: toAPISnapshots(s.OnlyOnRemote(name)), LeftBehind: toAPISnapshots(newestBackedUpSnapshots(s, name))}
	h := sha256.New()
	for _, snap := range p.Snapshots {
		fmt.Fprintln(h, snap.System, snap.Service, snap.ID)
	}
	p.Seal = fmt.Sprintf("%.16x", h.Sum(nil))
	return p
}

// Removal returns the command that removes a remote. seal is the digest of the plan that the user has confirmed, or "".
func Removal(s *state.State, name string, dropSnapshots bool, seal string) (state.RemoveRemote, error) {
	p := planRemoteRemoval(s, name)
	cmd := state.RemoveRemote{Name: name, DropSnapshots: len(p.Snapshots) > 0}
	switch {
	case !cmd.DropSnapshots:
	case !dropSnapshots:
		return cmd, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("only remote %s has these snapshots: %s", name, formatSnapshotsWithAge(p.Snapshots)),
			Hint: "Keep the remote until the snapshots expire: isonomia backup remote set " + name + " --read-only. Or discard them with --drop-snapshots."}
	case seal != "" && seal != p.Seal:
		return cmd, stalePlanError(name)
	}
	return cmd, nil
}

func newestBackedUpSnapshots(s *state.State, name string) (all []state.Snapshot) {
	copies := snapshots.OffsiteCopies(s, name)
	for _, component := range state.SortedKeys(copies) {
		have := copies[component]
		snap := state.Snapshot{Generation: have.Generation, ID: have.ID, At: have.Taken}
		snap.System, snap.Service, snap.Container = state.SplitCustodyKey(component)
		if listed := s.Snapshots.At(snap.Key()); listed.ID == snap.ID {
			snap.Facts = listed.Facts
		}
		all = append(all, snap)
	}
	return all
}

func toAPISnapshot(snap state.Snapshot) api.RemoteSnapshot {
	return api.RemoteSnapshot{System: snap.System, Service: snap.Service, Generation: snap.Generation, ID: snap.ID, At: snap.At}
}

func toAPISnapshots(snaps []state.Snapshot) (shown []api.RemoteSnapshot) {
	for _, snap := range snaps {
		shown = append(shown, toAPISnapshot(snap))
	}
	return shown
}

func describeDroppedBackups(all, dropped []snapshots.StoredBackup) (ids []string, history []api.DroppedHistory) {
	for _, b := range dropped {
		ids = append(ids, b.ID)
	}
	lost := snapshots.LostWithBackups(all, dropped)
	for _, component := range state.SortedKeys(lost) {
		h := lost[component]
		system, service, _ := state.SplitCustodyKey(component)
		history = append(history, api.DroppedHistory{System: system, Service: service, Backups: h.Backups, Oldest: h.Oldest, Newest: h.Newest, Last: h.Last})
	}
	return ids, history
}

func formatSnapshotsWithAge(snaps []api.RemoteSnapshot) string {
	var names []string
	for _, snap := range snaps {
		names = append(names, fmt.Sprintf("%s/%s@%d (%s old)", snap.System, snap.Service, snap.Generation, formatAge(snap.At)))
	}
	return joinTruncated(names, maxNamesShown, ", ")
}

func formatAge(t time.Time) string {
	return units.Duration(max(time.Since(t), time.Second).Round(time.Second))
}

func containsAllSnapshots(named []api.RemoteSnapshot, snaps ...api.RemoteSnapshot) bool {
	for _, snap := range snaps {
		isSame := func(x api.RemoteSnapshot) bool {
			return x.System == snap.System && x.Service == snap.Service && x.ID == snap.ID
		}
		if !slices.ContainsFunc(named, isSame) {
			return false
		}
	}
	return true
}

func exceedsAgreedPlan(now, agreed api.RemotePlan) bool {
	isNew := func(id string) bool { return !slices.Contains(agreed.Backups, id) }
	moreBackups := agreed.Unread == "" && (now.Unread != "" || slices.ContainsFunc(now.Backups, isNew))
	newWriter := now.Writer != nil && (agreed.Writer == nil || now.Writer.SinceRecovery && !agreed.Writer.SinceRecovery)
	return moreBackups || newWriter || !containsAllSnapshots(agreed.Snapshots, now.Snapshots...)
}

func stalePlanError(name string) error {
	return &api.Error{Code: api.CodeStale, Message: "nothing was changed: the plan for remote " + name + " no longer matches what would be discarded",
		Hint: "Repeat the command to see the new plan."}
}
