package view

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
)

// MaxPaths bounds the paths in one answer about the content of snapshots.
const MaxPaths = 10_000

// Snapshot is a snapshot as the API shows it.
func Snapshot(s *state.State, snap state.Snapshot) api.Snapshot {
	out := api.Snapshot{System: snap.System, Service: snap.Service, Container: snap.Container, Component: snap.Service, ID: snap.ID,
		Generation: snap.Generation, Size: snap.Size, Stored: snap.Stored, Files: snap.Files, At: snap.At, Node: s.NodeName(snap.Node), Why: snap.Why,
		Holders: []string{}, Stray: snap.Kind().IsStray(), Encrypted: snap.Encrypted, Checked: timeOrNil(snap.Checked), Proven: timeOrNil(snap.Proven), Server: snap.Server, Remote: snap.Remote}
	if shown := Prepare(s, snap.System, snap.Why); shown != snap.Why {
		out.ShownWhy = shown
	}
	if snap.Verification.Verdict != "" {
		out.Verification = verify.Describe(s, snap.Verification)
	}
	for _, id := range snap.Holders {
		if !s.Removed.Has(id) {
			out.Holders = append(out.Holders, s.NodeName(id))
		}
	}
	slices.Sort(out.Holders)
	return out
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

// Snapshots lists the snapshots of a service, or of all services of a system.
func Snapshots(s *state.State, system, service string) []api.Snapshot {
	out := []api.Snapshot{}
	for _, snap := range s.Snapshots.Prefix(system + "/") {
		if (service == "" || snap.Service == service || snap.Service+"/"+snap.Container == service) && !snapshots.Superseded(s, snap) {
			out = append(out, describeListedSnapshot(s, snap))
		}
	}
	slices.SortStableFunc(out, func(a, b api.Snapshot) int {
		if a.Service == b.Service && a.Container != b.Container { // those of its present type come first
			switch PresentContainer(s, system, a.Service) {
			case a.Container:
				return -1
			case b.Container:
				return 1
			}
		}
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Container, b.Container), cmp.Compare(b.Generation, a.Generation))
	})
	return append(out, snapshotsUnderFormerNames(s, system, service)...)
}

// describeListedSnapshot returns a snapshot as lists show it. The newest snapshot of a WAL chain represents the whole chain.
func describeListedSnapshot(s *state.State, snap state.Snapshot) api.Snapshot {
	head := snapshots.LastOfChain(s, snap, func(state.Snapshot) bool { return true })
	if judged := snapshots.ChainVerdict(s, head); head.Generation == snap.Generation && snap.Verification.Verdict == "" {
		snap.Verification, snap.Proven = judged.Verification, judged.Proven
	}
	out := Snapshot(s, snap)
	if head.Generation == snap.Generation {
		out.CoversFrom, out.CoversUntil = snap.Archive.From, snap.Archive.Until
	}
	out.InheritedBy = s.InheritedBy(snap)
	out.CutWith, out.CutLacks = snapshots.MembersOfCut(s, snap)
	_, out.Carrier, _ = state.SplitCustodyKey(s.Custody.At(snap.CustodyKey()).Server())
	return out
}

// snapshotsUnderFormerNames returns the snapshots that were taken under a service's former names, the newest first.
func snapshotsUnderFormerNames(s *state.State, system, service string) (out []api.Snapshot) {
	set, _ := s.DataSetCalled(system, service)
	for _, x := range slices.Backward(slices.SortedStableFunc(slices.Values(s.History(set)), snapshots.CompareInHistory)) {
		if x.Service != service && !snapshots.Superseded(s, x) {
			out = append(out, describeListedSnapshot(s, x))
		}
	}
	return out
}

// PresentContainer returns the container of a service's state, or else of its last snapshot. A service that changed its
// type has snapshots in several containers.
func PresentContainer(s *state.State, system, service string) string {
	if r, err := reconcile.StateInstance(s, system, service); err == nil {
		return r.Container
	}
	var last state.Snapshot
	for _, snap := range s.ServiceSnapshots(system, service) {
		if !snap.At.Before(last.At) {
			last = snap
		}
	}
	return last.Container
}

// RefusalAsAPI passes on the results of a decision, with a reconcile.Refusal as the API's error.
func RefusalAsAPI[T any](v T, err error) (T, error) {
	var refusal *reconcile.Refusal
	if !errors.As(err, &refusal) {
		return v, err
	}
	e := &api.Error{Code: api.CodeConflict, Message: refusal.Message, Hint: refusal.Hint}
	switch refusal.Cause {
	case reconcile.RefusedNotFound:
		e.Code = api.CodeNotFound
	case reconcile.RefusedChanging:
		return v, agent.ChangingError{Refusal: e}
	}
	return v, e
}

func StateInstance(s *state.State, system, service string) (state.Instance, error) {
	r, err := reconcile.StateInstance(s, system, service)
	if r.IsMirror() {
		err = reconcile.NoSnapshotsOfMirror(s, system)
	}
	return RefusalAsAPI(r, err)
}

func Custodian(s *state.State, system, service string) (state.Instance, error) {
	return RefusalAsAPI(reconcile.Custodian(s, system, service))
}
