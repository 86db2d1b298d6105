package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

const (
	// beat is the unit in which a primary's trouble is counted. A ticker drops the beats that fall into a pause of the machine.
	beat = 500 * time.Millisecond
	// A primary that serves is looked at every calmBeats. A look that takes stuckBeats waits for the disk.
	calmBeats, stuckBeats = 4, 30
	// reportPause is the least time between two equal reports. A node whose disk fails does not see them in its State.
	reportPause = 10 * time.Second
	// leastRoom is the free space below which a server's writes fail.
	leastRoom = 1 << 20

	faultOfDisk = "its disk fails"
	stallOfDisk = "the primary's disk does not answer"
)

// watch tells the log when the primary has failed, and when it serves again. It needs no disk for that.
func (l *loop) watch(ctx context.Context, vitals func(context.Context, state.Instance) state.Vitals, falters *atomic.Bool) {
	ticker := time.NewTicker(beat)
	defer ticker.Stop()
	var pulse reconcile.Pulse
	var look chan state.Vitals // nil: none is under way
	var failedAt time.Time
	for beats := 0; ; {
		var seen *state.Vitals
		select {
		case <-ctx.Done():
			return
		case v := <-look:
			seen, look = &v, nil
		case <-ticker.C:
			beats++
		}
		s := l.cfg.Cluster.State()
		all := s.Replication.At(l.component)
		r, watched := reconcile.WatchedPrimary(s, l.component, l.cfg.Node)
		matters := s.Version >= state.DeposalVersion && (len(all.Replicas) > 0 || all.Failure != "" || state.IsMirror(l.component))
		// A disk that fails may also be why the node seems offline, or why a start does not end.
		excused := (l.cfg.Offline() || l.cfg.Starts(r.Key)) && !l.cfg.Sick()
		switch {
		case !watched || !matters || l.cfg.Booting() || excused:
			falters.Store(false)
			beats = 0
			continue
		case seen != nil:
			step := time.Duration(beats) * beat
			if !pulse.Ails() && seen.Fault != "" { // it may have begun just now
				step = 0
			}
			pulse, beats = pulse.After(*seen, step), 0
		case look != nil && beats >= stuckBeats:
			pulse = pulse.After(state.Vitals{Stall: stallOfDisk}, beat)
		case look == nil && (pulse.Ails() || beats >= calmBeats):
			result := make(chan state.Vitals, 1)
			look = result
			go func() { result <- vitals(ctx, r) }() // a disk may hold it for ever
		}
		falters.Store(pulse.Falters())
		mountHasChanged := (pulse.Cause() == state.MirrorDoesNotMount) != (all.Cause == state.MirrorDoesNotMount) // that decides on take-overs
		switch failure := pulse.Failure(s.PolicyOf(l.component)); {
		case seen == nil && beats < stuckBeats: // the pulse may be from before a start that has succeeded
		case failure != "" && (all.Failure == "" || mountHasChanged && !all.Behind) && time.Since(failedAt) > reportPause:
			failedAt = time.Now()
			err := l.reportPrimary(ctx, s, state.ReportPrimary{Component: l.component, Cause: pulse.Cause(), Failure: failure})
			if refused := new(state.ResultError); errors.As(err, &refused) {
				return // it has been replaced
			}
		case seen != nil && pulse.Steady() && all.Failure != "" && !all.Behind:
			_ = l.reportPrimary(ctx, s, state.ReportPrimary{Component: l.component}) // each look tries
		}
	}
}

func (p *primary) vitals(ctx context.Context, r state.Instance) state.Vitals {
	if space, err := disk.SpaceAt(p.cfg.StateDir(p.component)); err == nil && space.Size > 0 && space.Free < leastRoom {
		return state.Vitals{Fault: "the primary's disk is full"}
	}
	if r.Phase == state.Failed {
		return state.Vitals{Fault: "the database server does not start: " + r.Reason}
	}
	v := p.member(p.component).Vitals(ctx)
	// A server may wait for its disk where it reports no wait, or seem to wait for a lock. This sync then hangs too.
	if seemsWell := v == (state.Vitals{}); seemsWell && p.diskFails() {
		v.Fault = faultOfDisk
	}
	return v
}

func (l *loop) diskFails() bool {
	return l.cfg.Sick() && errors.Is(l.syncDir(l.cfg.StateDir(l.component)), syscall.EIO)
}

// reportPrimary does not wait for the local State, which a failing disk holds up.
func (m *Manager) reportPrimary(ctx context.Context, s *state.State, report state.ReportPrimary) error {
	report.Node = m.cfg.Node
	report.Epoch = s.Custody.At(report.Component).Epoch
	if s.Version < state.CopiesVersion {
		report.Cause = ""
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := m.cfg.ProposeAround(ctx, report)
	if err != nil {
		return err
	}
	return res[0].Err()
}
