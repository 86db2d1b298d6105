package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	warmRounds   = 3                // copies made while the old instance runs
	warmEnough   = 1 << 20          // bytes: after a copy with less new data, another one would gain nothing
	warmPatience = 15 * time.Minute // for a node to take a copy; fetching it has no limit
)

// warm copies an arriving state while its instance still runs elsewhere, until another copy would gain little. A failure only lengthens the
// pause and is ignored, unless the disk is full.
func (a *Agent) warm(ctx context.Context, s *state.State, r state.Instance) error {
	c, ok := s.Custody.Get(r.CustodyKey())
	if from, up := s.Nodes.Get(c.Node); !ok || !r.HasSnapshots() || r.Spec.HostPath != "" || c.Node == a.cfg.Node && !mustMoveOntoOrOffMirror(s, r.InstanceSpec) || !up || from.Down {
		return nil
	}
	if r.Replicates {
		return a.awaitReplica(ctx, r)
	}
	if r.Carrier != "" && r.Carrier == c.Carrier { // it comes with its server
		return nil
	}
	select {
	case a.warms <- struct{}{}:
		defer func() { <-a.warms }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := a.saveOldCopyInAdvance(ctx, s, r); err != nil {
		return err
	}
	last := uint64(1 << 62)
	for round := range warmRounds {
		fresh, err := a.warmOnce(ctx, s, r.InstanceSpec, c.Node)
		if err != nil {
			if disk.IsFull(err) {
				return fmt.Errorf("there is not enough disk space for the data of %s on %s: %w", r.Service, a.cfg.Name, err)
			}
			a.cfg.Log.Info("no warm copy", "service", r.Service, "from", s.NodeName(c.Node), "round", round+1, "err", err,
				"detail", "the service's data could not be copied to this node in advance of its move")
			return nil
		}
		a.cfg.Log.Info("warm copy", "service", r.Service, "from", s.NodeName(c.Node), "round", round+1, "new bytes", fresh,
			"detail", "the running service's data was copied to this node in advance of its move")
		if fresh < warmEnough || fresh > last/2 {
			return nil
		}
		last = fresh
	}
	return nil
}

func (a *Agent) warmOnce(ctx context.Context, s *state.State, r state.InstanceSpec, from string) (fresh uint64, err error) {
	t, err := a.instances.target(r, a.instances.of(s, r, 0))
	if err != nil {
		return 0, err
	}
	if from == a.cfg.Node {
		return a.preCopyLiveDataOnSameNode(ctx, s, t)
	}
	taking, cancel := context.WithTimeout(ctx, warmPatience)
	defer cancel()
	c, err := rpc.Ask(taking, rpc.Warm, a.cfg.Peers, from, rpc.WarmRequest{r.System, r.Service, r.Container})
	if err != nil {
		return 0, err
	}
	snap := state.Snapshot{ID: c.ID, Size: c.Size, Files: c.Files, System: r.System, Service: r.Service, Container: r.Container, Encrypted: c.Encrypted, Remote: c.Remote}
	if err := a.instances.roomOnServer(ctx, s, r, c.Size); err != nil {
		return 0, err
	}
	if c.Failure != "" {
		if !r.OnMirror() {
			err = a.cfg.States.MakeRoomToReceive(ctx, s, snap, t.Stage)
		}
		return 0, cmp.Or(err, errors.New(c.Failure))
	}
	if a.instances.isMirrorUnavailable(r) { // its mirror has yet to come here
		return c.Fresh, a.cfg.States.Reach(ctx, s, snap)
	}
	return c.Fresh, a.cfg.States.WarmFor(ctx, s, snap, t)
}

// HandleWarm answers another node's request for a warm copy of a state that is here.
func (a *Agent) HandleWarm(ctx context.Context, body []byte) ([]byte, error) {
	var of rpc.WarmRequest
	if err := json.Unmarshal(body, &of); err != nil {
		return nil, err
	}
	s := a.cfg.Replica.State()
	r, ok := reconcile.ActiveOn(s, a.cfg.Node, of[0], of[1], of[2])
	if !ok {
		return nil, fmt.Errorf("%s is not active on this node", of[1])
	}
	d, err := a.instances.dump(ctx, s, r, data.Running)
	if err == nil && d.Live && d.Snapshot.Remote != "" {
		var t data.Target
		if t, err = a.instances.targetOf(s, r); err == nil {
			d, err = a.cfg.States.CompleteWarmCopy(ctx, s, t, d)
		}
	}
	c := rpc.WarmCopy{ID: d.Snapshot.ID, Fresh: d.Fresh, Encrypted: d.Snapshot.Encrypted, Remote: d.Snapshot.Remote}
	var size budget.Amount
	if err == nil {
		size = budget.Amount{Bytes: a.cfg.States.Room(ctx, d.Snapshot), Inodes: d.Snapshot.Files}
	} else { // the other node must still learn whether the data fits, before the service stops
		c, size = rpc.WarmCopy{Failure: err.Error()}, disk.Measure(ctx, a.instances.of(s, r.InstanceSpec, 0).StateDir)
	}
	if system, _ := a.instances.fullDisk(); system.IsExhausted() && system.IsFilledBy(size) { // until it stops, it may take all spare space
		size = size.Plus(system.Free).Plus(system.Spare(budget.SpareParts))
	}
	c.Size, c.Files = size.Bytes, size.Inodes
	return json.Marshal(c)
}

// save stops an instance whose state moves and saves it.
func (a *Agent) save(ctx context.Context, s *state.State, r state.Instance) {
	if r.IsMirror() {
		a.handOverMirror(ctx, s, r)
		return
	}
	began := time.Now()
	defer a.drainConnections(ctx, r)()
	err := a.instances.stopPatiently(ctx, s, r)
	wanted := s.Custody.At(r.CustodyKey()).Wanted
	if overtaken := wanted != "" && a.instances.stage(r.InstanceSpec).InPlace(); err == nil && !overtaken { // its source may be lost for good
		err = a.instances.finishRestore(ctx, s, r)
	}
	if err == nil && r.Replicates && a.switchOverToReplica(ctx, s, r) {
		return
	}
	var d data.Dumped
	isOptional := state.MayEndUnsaved(s, r)
	switch {
	case err != nil:
	case isOptional:
		d, err = a.snapshotStoppedBeforeUpdate(ctx, s, r)
	case wanted == "":
		d, err = a.instances.dumpFinal(ctx, s, r)
	default:
		d, err = a.dumpBeforeRevert(ctx, s, r, wanted)
	}
	if err != nil {
		a.stateFailed(ctx, r, reconcile.Failure{Claim: r.Claim}, "saving its state", withChoicesIfRequired(s, r.InstanceSpec, err))
		return
	}
	if isOptional && d.Snapshot.ID == "" {
		a.own.forgetFailure(r.Key)
		a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Unsaved: true})
		return
	}
	snap := d.Snapshot
	snap.Optional = isOptional
	if wanted != "" && snap.ID == "" {
		snap, _ = s.SnapshotByID(r.CustodyKey(), wanted)
		snap.Why = "its data were gone; this is the snapshot that it returns to"
		if d.Damage != "" {
			snap.Why = "its data were damaged and set aside; this is the snapshot that it returns to"
		}
	} else {
		snap.Why = reconcile.WhySaved(s, r).Snapshot + d.Damage
		if len(d.Left) > 0 && state.MustMove(s, r.InstanceSpec) {
			a.cfg.emit(api.EventLeftOut, r.InstanceSpec, "the service's data is moved to another node, but the following is left out: %.500s", strings.Join(d.Left, ", "))
		}
		a.cfg.emit("saved", r.InstanceSpec, "a snapshot of %d bytes in %d files, which added %d bytes to the snapshot store, in %v",
			snap.Size, snap.Files, d.Fresh, time.Since(began).Round(time.Millisecond))
	}
	snap.Bystander = reconcile.IsBystander(s, r.CustodyKey())
	if upgradesInPlace := r.Obsolete && wanted == "" && !state.MustMove(s, r.InstanceSpec); !upgradesInPlace {
		a.recordOldCopySaved(r, reconcile.MoveReceipt(s, r.InstanceSpec, snap.ID))
	}
	if isReplacedHere := wanted != "" && wanted != d.Snapshot.ID && !state.MustMove(s, r.InstanceSpec); isReplacedHere && d.Damage == "" && !r.Replicates && r.Spec.HostPath == "" {
		a.instances.stage(r.InstanceSpec).MarkUntouched(d.Snapshot.ID)
	}
	a.own.forgetFailure(r.Key)
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Snapshot: &snap})
	if _, recorded := a.cfg.Replica.State().SnapshotByID(r.CustodyKey(), d.Snapshot.ID); recorded {
		a.cfg.States.Settle(d.Snapshot)
	}
}

// stopPatiently is stop for a save or a restore, which has only a few attempts.
func (i *instances) stopPatiently(ctx context.Context, s *state.State, r state.Instance) error {
	if err := i.awaitMirror(ctx, s, r); err != nil {
		return err
	}
	return i.patiently(ctx, s, r, func() error { return i.stopForDumpOrRestore(ctx, s, r) })
}

// patiently repeats work on r while r's database server on this node may be recovering from a crash, until that server's start deadline.
func (i *instances) patiently(ctx context.Context, s *state.State, r state.Instance, work func() error) error {
	began := time.Now()
	starts := func(on string) bool {
		d, ok := s.Dependency(on)
		p, within := i.own.process(d.Key), plan.StartWithin(d.InstanceSpec)
		return ok && d.Node == r.Node && time.Since(began) < within && (!p.Running || time.Since(p.Since) < within)
	}
	for {
		err := work()
		if err == nil || ctx.Err() != nil || types.Of(r.Spec.Type).StateDir || !slices.ContainsFunc(r.DependsOn, starts) {
			return err
		}
		i.cfg.Log.Info("waiting for a database server that has just started", "service", r.Service, "err", err)
		wait.For(ctx, stopRetry)
	}
}

// restore loads a state that is moving to this node. An instance that still runs is from a claim before the node was cut off.
func (a *Agent) restore(ctx context.Context, s *state.State, r state.Instance) {
	f := reconcile.Failure{Claim: r.Claim}
	c := s.Custody.At(r.CustodyKey())
	snap, ok := s.SnapshotByID(r.CustodyKey(), c.Snapshot)
	if !ok {
		a.stateFailed(ctx, r, f, "restoring its data", fmt.Errorf("snapshot %.12q is not in the cluster's list of snapshots", c.Snapshot))
		return
	}
	if a.keepsHostPath(ctx, c, r.InstanceSpec) || a.returnsToUntouchedData(ctx, s, r, snap) {
		a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Restored, Claim: r.Claim, Snapshot: &state.Snapshot{ID: snap.ID}})
		return
	}
	err := a.instances.stopPatiently(ctx, s, r)
	if err == nil {
		err = a.cfg.States.Reach(ctx, s, snap)
		f.Missing = err != nil && !disk.IsFull(err) // a node with the snapshot may come back, but a full disk stays full
	}
	if err == nil && c.TakingOver() && snap.Remote == "" && !slices.Contains(snap.Holders, a.cfg.Node) {
		a.Catalogue.hold(ctx, snap) // so that the copy does not count as gone if its holders die now
	}
	if err == nil {
		err = a.saveOldCopyBeforeRestore(ctx, s, r, snap)
	}
	var l data.Loaded
	if err == nil {
		if l, err = a.instances.load(ctx, s, r, snap); err == nil {
			a.recogniseProjectFiles(ctx, s, r, snap)
		}
		f.Missing = errors.As(err, new(data.RemoteError))
		f.Unloadable = err != nil && c.TakingOver() && a.instances.isSnapshotAtFault(ctx, s, r, snap, err)
	}
	if err == nil {
		err = a.instances.stage(r.InstanceSpec).EndRestore() // an interrupted restore from the state's last stay here is obsolete
	}
	if err != nil {
		f.RemoteFailed = errors.As(err, new(data.RemoteError)) || errors.Is(err, snapshotstore.ErrMissing)
		a.stateFailed(ctx, r, f, "restoring its data", err)
		return
	}
	a.awaitMates(ctx, r)
	if a.cfg.States.Taken(r.CustodyKey()) {
		a.Catalogue.hold(ctx, snap)
	}
	a.cfg.emit("restored", r.InstanceSpec, "snapshot %d, from %s, %d bytes, of which %d were written, in %v",
		snap.Generation, s.NodeName(snap.Node), snap.Size, l.Written, l.Took.Round(time.Millisecond))
	a.own.forgetFailure(r.Key)
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Restored, Claim: r.Claim, Snapshot: &state.Snapshot{ID: snap.ID}})
}

// returnsToUntouchedData reports whether the data on this node still is the snapshot to restore, because the restore that was to replace it has failed.
// If so, it deletes what that restore has unpacked.
func (a *Agent) returnsToUntouchedData(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) bool {
	stage := a.instances.stage(r.InstanceSpec)
	if stage.UntouchedSince() != snap.ID {
		return false
	}
	if t, err := a.instances.targetOf(s, r); err != nil || !hasStoppedDataCopy(ctx, t) {
		return false
	}
	if err := a.cfg.States.SweepStage(stage); err != nil {
		a.cfg.Log.Warn("cannot delete the temporary files of a restore", "service", r.Service, "err", err)
	}
	a.awaitMates(ctx, r)
	a.cfg.emit("restored", r.InstanceSpec, "the service keeps its data, which the failed restore has not changed")
	return true
}

func (a *Agent) stateFailed(ctx context.Context, r state.Instance, f reconcile.Failure, doing string, err error) {
	if ctx.Err() != nil {
		return
	}
	f.Reason = doing + ": " + err.Error()
	if errors.As(err, new(*statedir.InUseError)) {
		f.Attempts = reconcile.StartAttempts // it had its time, and the service is down meanwhile
	}
	a.cfg.Log.Warn("cannot save or restore a service's data", "service", r.Service, "reason", f.Reason)
	a.cfg.emit("state-failed", r.InstanceSpec, "%s", f.Reason)
	a.own.fail(r, f)
}

// matesPatience is how long restored data wait for the other stores of their restore to go out of use.
const matesPatience = 2 * time.Minute

func (a *Agent) awaitMates(ctx context.Context, r state.Instance) {
	wait.Retry(ctx, matesPatience, 50*time.Millisecond, func() bool { return !reconcile.RunsOnDataToGo(a.cfg.Replica.State(), r.InstanceSpec) })
}
