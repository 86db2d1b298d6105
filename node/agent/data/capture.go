package data

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// warmCopyTrustPeriod is how long the snapshot store is assumed to keep all chunks of an advance (warm) copy of live data. It is far shorter than the
// store's grace period.
const warmCopyTrustPeriod = time.Minute

// Finish writes captured data to the snapshot store. It must be called exactly once.
type Finish = func(context.Context) (Dumped, error)

// Capture pins the present content of a target's data while its writers are paused. They may resume before Finish, which does all the work that can
// wait. The pause is short if Dump has just made a warm copy.
func (d *Store) Capture(ctx context.Context, s *state.State, t Target) (Finish, error) {
	unlock := d.stages.Lock(string(t.dumpStage()))
	finish, err := d.captureData(ctx, s, t)
	if err != nil {
		unlock()
		return nil, err
	}
	at := time.Now().UTC()
	return func(ctx context.Context) (Dumped, error) {
		defer unlock()
		out, err := finish(ctx)
		out.Snapshot.At = at
		out.Snapshot.Checked = at
		return out, err
	}, nil
}

func (d *Store) captureData(ctx context.Context, s *state.State, t Target) (Finish, error) {
	warm, isWarm := d.warmCopyOf(t.Spec.CustodyKey())
	if !isWarm {
		d.UseKey(s)
	}
	if module, streams := t.Module.(activate.StreamDumper); streams {
		out, err := d.dumpStream(ctx, s, t, module, Still)
		return func(context.Context) (Dumped, error) { return out, nil }, err
	}
	from, err := d.dumpFromModule(ctx, s, t, Still)
	if err != nil {
		return nil, err
	}
	if !from.Live { // the module has made its own copy, so storing it can wait
		return func(ctx context.Context) (Dumped, error) {
			defer d.releaseDump(from)
			return d.storeLocallyOrOnRemote(ctx, s, t, from, Running, false)
		}, nil
	}
	defer d.releaseDump(from)
	if !isWarm {
		if warm.key, err = d.Key(ctx, t.Spec.CustodyKey()); err != nil {
			return nil, err
		}
	}
	return d.captureFiles(ctx, s, t, from, warm)
}

// captureFiles captures a service's own data directory. The snapshot goes to the same place as its warm copy, with the same encryption key.
func (d *Store) captureFiles(ctx context.Context, s *state.State, t Target, from dumpSource, warm warmCopy) (Finish, error) {
	component := t.Spec.CustodyKey()
	known, _ := knownRoots(s, component)
	opts := snapshotstore.StateOptions{Name: component, HostPath: from.HostPath, Unprivileged: t.HostPath.Unprivileged, Known: known, Key: warm.key, Over: warm.outline, JustPut: time.Since(warm.snapshot.At) < warmCopyTrustPeriod}
	if t.Mirror != nil {
		opts.CacheDir = t.scanCacheDir()
		opts.RoomToClone = freeSpaceToClone
	}
	opts.Visit = from.beginGatheringFileFacts(warm.survey)
	files, err := d.cfg.Objects.CaptureState(ctx, from.Dir, opts)
	if err != nil {
		return nil, err
	}
	if files.Changed() > 0 {
		files.Close()
		return nil, otherWriterError(t.Spec)
	}
	return func(ctx context.Context) (Dumped, error) {
		defer files.Close()
		reading, done := t.withMirrorSpaceLimit(ctx)
		defer done()
		info, err := files.Finish(reading)
		if err != nil {
			return Dumped{}, cmp.Or(context.Cause(reading), err)
		}
		out, err := d.describe(ctx, s, t, from.payloadWithFacts(), info, warm.key, "")
		if err != nil {
			return Dumped{}, err
		}
		out.Snapshot.Remote = warm.snapshot.Remote
		return d.finishStoringSnapshot(ctx, out, warmCopy{})
	}, nil
}

func otherWriterError(r state.InstanceSpec) error {
	return fmt.Errorf("the data of %s changed while it was being saved, although its services were stopped or paused: another program writes to it", r.Service)
}
