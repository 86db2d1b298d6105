// Package verify tests on one node whether snapshots and backups can be restored.
//
// A snapshot with correct checksums may still be unusable, so it is verified by a restore into a temporary instance in the node's Scratch
// directory. Plain files are only read from the store, which proves as much. A restore drill goes further: it fetches the data from a
// backup remote, and starts the services in a sandbox (package inside).
package verify

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/chores"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Cluster gives access to this node's copy of the replicated cluster State.
type Cluster interface {
	State() *state.State
	Read(context.Context) (*state.State, error) // returns the cluster State once it is as new as the leader's
}

// Config holds the dependencies of a Verifier.
type Config struct {
	Node    string
	Dir     string // the node's data directory
	Allowed rights.Source
	Cluster Cluster
	Scratch *Scratch
	Chores  *chores.Set
	States  *data.Store
	Objects *snapshotstore.Store // if nil, databases in images are verified only as files
	Keys    data.Keys

	Emit   func(kind string, r state.InstanceSpec, format string, args ...any)
	Record func(context.Context, state.Snapshot, state.Verification)
	// EachManaged keeps visiting this node's instances with managed data, until the context ends.
	EachManaged func(context.Context, func(*state.State, state.Instance))
	Module      func(typ string) (activate.Module, error)
	CheckRights func(state.Spec) error
	// ScratchTarget empties Scratch, and returns a temporary instance in it that resembles the given one.
	ScratchTarget func(context.Context, *state.State, state.Instance) (data.Target, error)
	// Databases returns the database servers that keep their files in an instance's data.
	Databases func(*state.State, state.InstanceSpec) []Database
	Secrets   func(*state.State, state.InstanceSpec) (map[string][]byte, error)
	Redact    func(text string, secrets map[string][]byte) string
}

// Verifier runs the verifications and restore drills of one node.
type Verifier struct {
	cfg     Config
	copying *Scratch // for the copies of systems, which must not wait for a long verification
}

// New returns a Verifier. Its scheduled verifications start only with Run.
func New(cfg Config) *Verifier {
	return &Verifier{cfg, NewScratch(cfg.Scratch.dir+"-copy", cfg.Scratch.log)}
}

// Run verifies snapshots as they become due.
func (v *Verifier) Run(ctx context.Context) {
	v.cfg.Scratch.Use(ctx, func() {}) // deletes the files that a killed agent left
	v.copying.Use(ctx, func() {})
	ctx = runner.InBackground(ctx)
	v.cfg.EachManaged(ctx, func(s *state.State, r state.Instance) {
		if _, due := snapshots.DueVerification(s, r, time.Now()); !due {
			return
		}
		v.cfg.Scratch.Use(ctx, func() {
			s, err := v.cfg.Cluster.Read(ctx) // check for a quorum first, because without one the result could not be recorded
			if err != nil {
				return
			}
			if snap, due := snapshots.DueVerification(s, s.Instances.At(r.Key), time.Now()); due {
				v.verifySnapshot(ctx, s, r, snap)
			}
		})
	})
}

// Newest verifies the newest snapshot of each service that plan.Verifier assigns to this node.
func (v *Verifier) Newest(ctx context.Context) (all []api.TestRestore) {
	for component := range v.cfg.Cluster.State().Custody.All() {
		v.cfg.Scratch.Use(ctx, func() {
			s := v.cfg.Cluster.State()
			snap, ok := s.NewestSnapshot(component, nil)
			if node, r := plan.Verifier(s, snap); ok && node == v.cfg.Node {
				all = append(all, api.TestRestore{System: snap.System, Service: snap.Service, Generation: snap.Generation,
					Unverifiable: checkVerifiable(r, snap) != nil, Verification: Describe(s, v.verifySnapshot(ctx, s, r, snap))})
			}
		})
	}
	return all
}

// Describe returns a verification as the API shows it.
func Describe(s *state.State, result state.Verification) api.Verification {
	return api.Verification{Verdict: api.Verdict(result.Verdict), Node: s.NodeName(result.Node), At: result.At, Took: result.Took, Reason: result.Reason}
}

// verifySnapshot restores a snapshot into a temporary instance like r, and records the result.
func (v *Verifier) verifySnapshot(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) state.Verification {
	began := time.Now()
	result := state.Verification{Verdict: state.VerdictRunning, Node: v.cfg.Node, At: began.UTC()}
	// A node other than the service's own may have different programs, so its result is returned but not recorded.
	counts := r.Node == v.cfg.Node
	if counts && snap.Verification.Verdict == "" {
		v.cfg.Record(ctx, snap, result)
	}
	var omitted []string
	var err error
	if checkVerifiable(r, snap) == nil && types.HasPlainFiles(snap.Type) {
		err = v.cfg.States.CompareAsStream(ctx, s, snap)
	} else {
		err = v.testRestore(ctx, s, r, snap, func(what string) { omitted = append(omitted, what) })
	}
	var unread string
	if err == nil {
		unread, err = v.verifyDatabases(ctx, s, r.InstanceSpec, snap)
	}
	result.At, result.Took = time.Now().UTC(), time.Since(began)
	switch {
	case err == nil && unread != "":
		result.Verdict, result.Reason = state.VerdictVerified, state.BriefReason("only as files: "+unread)
		v.cfg.Emit("state-failed", r.InstanceSpec, "snapshot %d was verified %s", snap.Generation, result.Reason)
	case err == nil && len(omitted) > 0:
		result.Verdict, result.Reason = state.VerdictVerified, state.BriefReason("the test restore omitted "+strings.Join(omitted, "; "))
	case err == nil:
		result.Verdict = state.VerdictVerified
	case errors.Is(err, activate.ErrUntried):
		result.Verdict, result.Reason = state.VerdictUntried, state.BriefReason(err.Error())
	default:
		result.Verdict, result.Reason = state.VerdictBad, state.BriefReason(err.Error())
		v.cfg.Emit("snapshot-bad", r.InstanceSpec, "snapshot %d cannot be restored: %v", snap.Generation, err)
	}
	if counts && ctx.Err() == nil {
		v.cfg.Record(ctx, snap, result)
	}
	return result
}

func checkVerifiable(r state.Instance, snap state.Snapshot) error {
	switch {
	case r.Key == "":
		return errors.New("the service is not deployed")
	case !snapshots.Verifiable(r.Spec.Type):
		return fmt.Errorf("a service of the type %q cannot be restored for a test without touching its live data", snap.Type)
	}
	return nil
}

func (v *Verifier) testRestore(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot, omit func(string)) error {
	var t data.Target
	err := checkVerifiable(r, snap)
	if err == nil {
		t, err = v.cfg.ScratchTarget(ctx, s, r)
	}
	if err != nil {
		return activate.Untried(err)
	}
	t.Omit = omit
	lack := v.cfg.Chores.Run(ctx, health.Consumer{Work: health.VerificationWork, System: r.System, Service: r.Service}, func(ctx context.Context) bool {
		err = v.cfg.States.TestRestore(ctx, s, t, snap)
		return err == nil
	})
	if lack != nil {
		return activate.Untried(lack)
	}
	return err
}
