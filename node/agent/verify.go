package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A snapshot with correct checksums may still be unusable. It is verified by a restore into a scratch instance. A node has
// one at a time, with all its files in one directory. Plain files need none: reading them from the store shows as much.

// verifyDue verifies snapshots as they become due.
func (a *Agent) verifyDue(ctx context.Context) {
	a.withScratch(ctx, func() {}) // deletes what a killed agent left
	ctx = runner.InBackground(ctx)
	a.eachManaged(ctx, func(s *state.State, r state.Instance) {
		if _, due := plan.DueVerification(s, r, time.Now()); !due {
			return
		}
		a.withScratch(ctx, func() {
			s, err := a.cfg.Replica.Read(ctx) // without a quorum the result could not be recorded
			if err != nil {
				return
			}
			if snap, due := plan.DueVerification(s, s.Instances.At(r.Key), time.Now()); due {
				a.verify(ctx, s, r, snap)
			}
		})
	})
}

// VerifyNewest verifies the newest snapshot of each state for which this node is the plan.Verifier.
func (a *Agent) VerifyNewest(ctx context.Context) (all []api.TestRestore) {
	for component := range a.cfg.Replica.State().Custody.All() {
		a.withScratch(ctx, func() {
			s := a.cfg.Replica.State()
			snap, ok := s.NewestSnapshot(component, nil)
			if node, r := plan.Verifier(s, snap); ok && node == a.cfg.Node {
				all = append(all, api.TestRestore{System: snap.System, Service: snap.Service, Generation: snap.Generation,
					Unverifiable: unverifiable(r, snap) != nil, Verification: DescribeVerification(s, a.verify(ctx, s, r, snap))})
			}
		})
	}
	return all
}

// Prove is VerifyNewest with a line for each snapshot that was restored, and for each that is bad.
func (a *Agent) Prove(ctx context.Context) (done, failed []string) {
	var check api.NodeCheck
	check.AddTestRestores(a.VerifyNewest(ctx))
	return check.Restored, check.Problems
}

// DescribeVerification returns a verification as the API shows it.
func DescribeVerification(s *state.State, v state.Verification) api.Verification {
	return api.Verification{Verdict: api.Verdict(v.Verdict), Node: s.NodeName(v.Node), At: v.At, Took: v.Took, Reason: v.Reason}
}

// withScratch waits for the scratch directory, calls f, and deletes the directory.
func (a *Agent) withScratch(ctx context.Context, f func()) {
	select {
	case a.scratch <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-a.scratch }()
	f()
	if err := a.instances.removeScratch(); err != nil {
		a.cfg.Log.Warn("cannot delete the temporary instance of a test restore", "err", err)
	}
}

func (i *instances) removeScratch() error {
	keeper.RemoveGroups(i.dir.drilled())
	return statedir.Remove(i.dir.scratch())
}

func (i *instances) newScratch() error {
	if err := i.removeScratch(); err != nil {
		return err
	}
	return os.Mkdir(i.dir.scratch(), 0o700)
}

// verify restores a snapshot into a scratch instance of r, and records the result.
func (a *Agent) verify(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) state.Verification {
	began := time.Now()
	v := state.Verification{Verdict: state.VerdictRunning, Node: a.cfg.Node, At: began.UTC()}
	// Another node may have other programs than the service's, so its result is only told.
	counts := r.Node == a.cfg.Node && s.Version >= state.VerificationVersion
	if counts && snap.Verification.Verdict == "" {
		a.Catalogue.recordVerification(ctx, snap, v)
	}
	var omitted omissions
	var err error
	if unverifiable(r, snap) == nil && types.HasPlainFiles(snap.Type) {
		err = a.cfg.States.CompareAsStream(ctx, s, snap)
	} else {
		err = a.instances.testRestore(ctx, s, r, snap, omitted.add)
	}
	var unread string
	if err == nil {
		unread, err = a.instances.verifyDatabases(ctx, s, r.InstanceSpec, snap)
	}
	v.At, v.Took = time.Now().UTC(), time.Since(began)
	switch {
	case err == nil && unread != "":
		v.Verdict, v.Reason = state.VerdictVerified, state.BriefReason("only as files: "+unread)
		a.cfg.emit("state-failed", r.InstanceSpec, "snapshot %d was verified %s", snap.Generation, v.Reason)
	case err == nil && len(omitted) > 0:
		v.Verdict, v.Reason = state.VerdictVerified, briefly(fmt.Errorf("the test restore omitted %s", &omitted))
	case err == nil:
		v.Verdict = state.VerdictVerified
	case errors.Is(err, activate.ErrUntried):
		v.Verdict, v.Reason = state.VerdictUntried, briefly(err)
	default:
		v.Verdict, v.Reason = state.VerdictBad, briefly(err)
		a.cfg.emit("snapshot-bad", r.InstanceSpec, "snapshot %d cannot be restored: %v", snap.Generation, err)
	}
	if counts && ctx.Err() == nil {
		a.Catalogue.recordVerification(ctx, snap, v)
	}
	return v
}

func briefly(err error) string { return state.BriefReason(err.Error()) }

// unverifiable returns why no node can verify a snapshot, or nil.
func unverifiable(r state.Instance, snap state.Snapshot) error {
	switch {
	case r.Key == "":
		return errors.New("the service is not deployed")
	case !plan.Verifiable(r.Spec.Type):
		return fmt.Errorf("a service of the type %q cannot be restored for a test without touching its live data", snap.Type)
	}
	return nil
}

func (i *instances) testRestore(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot, omit func(string)) error {
	var t data.Target
	err := unverifiable(r, snap)
	if err == nil {
		t, err = i.scratchTarget(ctx, s, r)
	}
	if err != nil {
		return activate.Untried(err)
	}
	t.Omit = omit
	lack := i.cfg.Chores.Run(ctx, health.Consumer{Work: health.VerificationWork, System: r.System, Service: r.Service}, func(ctx context.Context) bool {
		err = i.cfg.States.TestRestore(ctx, s, t, snap)
		return err == nil
	})
	if lack != nil {
		return activate.Untried(lack)
	}
	return err
}

// scratchTarget returns a target like r in the scratch directory. It has a module of its own, whose records lie there too.
func (i *instances) scratchTarget(ctx context.Context, s *state.State, r state.Instance) (data.Target, error) {
	dir := i.dir.scratch()
	in := i.of(s, r.InstanceSpec, 0)
	in.ID, in.StateDir, in.RunDir, in.Known = in.ID+".scratch", filepath.Join(dir, "restored"), filepath.Join(dir, "run"), false
	m, err := i.host.openModules(paths(dir)).stateful(r.Spec.Type)
	if err != nil {
		return data.Target{}, err
	}
	if err := i.checkRights(ctx, s, r); err != nil {
		return data.Target{}, err
	}
	return data.Target{Spec: r.InstanceSpec, Instance: in, Module: m, Stage: data.Stage(dir)}, i.newScratch()
}
