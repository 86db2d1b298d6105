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

// staysWarm is how long the store is trusted to have all of a warm copy. It is well within the store's grace time.
const staysWarm = time.Minute

// Finish stores what was captured. It must be called exactly once.
type Finish = func(context.Context) (Dumped, error)

// Capture fixes the state of a target whose writers are paused. They may go on before Finish, which does all that can wait.
// The pause is short if a Dump has just made a warm copy.
func (d *Store) Capture(ctx context.Context, s *state.State, t Target) (Finish, error) {
	unlock := d.stages.Lock(string(t.dumps()))
	finish, err := d.capture(ctx, s, t)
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

func (d *Store) capture(ctx context.Context, s *state.State, t Target) (Finish, error) {
	warm, isWarm := d.warmCopyOf(t.Spec.CustodyKey())
	if !isWarm {
		d.UseKey(s)
	}
	if module, streams := t.Module.(activate.StreamDumper); streams {
		out, err := d.dumpStream(ctx, s, t, module, Still)
		return func(context.Context) (Dumped, error) { return out, nil }, err
	}
	from, err := d.sourceOf(ctx, s, t, Still)
	if err != nil {
		return nil, err
	}
	if !from.Live { // the module has made a copy
		return func(ctx context.Context) (Dumped, error) {
			defer d.release(from)
			return d.place(ctx, s, t, from, Running, false)
		}, nil
	}
	defer d.release(from)
	if !isWarm {
		if warm.key, err = d.Key(ctx, t.Spec.CustodyKey()); err != nil {
			return nil, err
		}
	}
	return d.captureFiles(ctx, s, t, from, warm)
}

// captureFiles captures a state's own directory. It goes where its warm copy went, under the same key.
func (d *Store) captureFiles(ctx context.Context, s *state.State, t Target, from source, warm warmCopy) (Finish, error) {
	component := t.Spec.CustodyKey()
	known, _ := knownRoots(s, component)
	opts := snapshotstore.StateOptions{Name: component, Known: known, Key: warm.key, Over: warm.outline, JustPut: time.Since(warm.snapshot.At) < staysWarm}
	if t.Mirror != nil {
		opts.CacheDir = t.scanCache()
		opts.RoomToClone = roomToClone
	}
	opts.Visit = from.beginSurvey(warm.survey)
	files, err := d.cfg.Objects.CaptureState(ctx, from.Dir, opts)
	if err != nil {
		return nil, err
	}
	if files.Changed() > 0 {
		files.Close()
		return nil, otherWriter(t.Spec)
	}
	return func(ctx context.Context) (Dumped, error) {
		defer files.Close()
		reading, done := t.sparing(ctx)
		defer done()
		info, err := files.Finish(reading)
		if err != nil {
			return Dumped{}, cmp.Or(context.Cause(reading), err)
		}
		out, err := d.describe(ctx, s, t, from.payload(), info, warm.key, "")
		if err != nil {
			return Dumped{}, err
		}
		out.Snapshot.Remote = warm.snapshot.Remote
		return d.deliver(ctx, out, warmCopy{})
	}, nil
}

func otherWriter(r state.InstanceSpec) error {
	return fmt.Errorf("the data of %s changed while it was being saved, although its services were stopped or paused: another program writes to it", r.Service)
}
