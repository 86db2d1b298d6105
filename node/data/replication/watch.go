package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

const (
	// primaryHealthTickInterval is the unit in which a primary's failure is timed. Counting ticks instead of reading the clock ignores pauses of the whole machine.
	primaryHealthTickInterval = 500 * time.Millisecond
	// A healthy primary is checked every ticksBetweenHealthChecks. A check that takes ticksUntilHealthCheckStuck is assumed to be blocked on the disk.
	ticksBetweenHealthChecks, ticksUntilHealthCheckStuck = 4, 30
	// failureReportInterval is the minimum time between equal failure reports. A node with a failing disk never sees its own report arrive in State.
	failureReportInterval = 10 * time.Second
	// minFreeBytes is the free disk space below which a database server's writes fail.
	minFreeBytes = 1 << 20

	diskFaultMessage = "its disk fails"
	diskStallMessage = "the primary's disk does not answer"
)

// monitorPrimaryHealth reports to the Raft log when the primary fails, and when it recovers. It works even if the local disk does not.
func (l *controlLoop) monitorPrimaryHealth(ctx context.Context, vitals func(context.Context, state.Instance) state.Vitals, falters *atomic.Bool) {
	ticker := time.NewTicker(primaryHealthTickInterval)
	defer ticker.Stop()
	var pulse reconcile.Pulse
	var look chan state.Vitals // result of the running health check; nil if none is running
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
		matters := len(all.Replicas) > 0 || all.Failure != "" || state.IsMirror(l.component)
		// A failing disk is reported even while the node is offline or the server is starting, because the disk may be the cause.
		excused := (l.cfg.Offline() || l.cfg.Starts(r.Key)) && !l.cfg.Sick()
		switch {
		case !watched || !matters || l.cfg.Booting() || excused:
			falters.Store(false)
			beats = 0
			continue
		case seen != nil:
			step := time.Duration(beats) * primaryHealthTickInterval
			if !pulse.Ails() && seen.Fault != "" { // count no elapsed time, because the fault may have started only just now
				step = 0
			}
			pulse, beats = pulse.After(*seen, step), 0
		case look != nil && beats >= ticksUntilHealthCheckStuck:
			pulse = pulse.After(state.Vitals{Stall: diskStallMessage}, primaryHealthTickInterval)
		case look == nil && (pulse.Ails() || beats >= ticksBetweenHealthChecks):
			result := make(chan state.Vitals, 1)
			look = result
			go func() { result <- vitals(ctx, r) }() // a hung disk may block this check forever
		}
		falters.Store(pulse.Falters())
		mountHasChanged := (pulse.Cause() == state.MirrorDoesNotMount) != (all.Cause == state.MirrorDoesNotMount) // the reported cause matters: it decides whether the services may fail over to a snapshot
		switch failure := pulse.Failure(s.PolicyOf(l.component)); {
		case seen == nil && beats < ticksUntilHealthCheckStuck: // no fresh check: the recorded failure may predate a successful start
		case failure != "" && (all.Failure == "" || mountHasChanged && !all.Behind) && time.Since(failedAt) > failureReportInterval:
			failedAt = time.Now()
			err := l.reportPrimaryHealth(ctx, s, state.ReportPrimary{Component: l.component, Cause: pulse.Cause(), Failure: failure})
			if refused := new(state.ResultError); errors.As(err, &refused) {
				return // the Raft log refused the report, so this primary has been replaced
			}
		case seen != nil && pulse.Steady() && all.Failure != "" && !all.Behind:
			_ = l.reportPrimaryHealth(ctx, s, state.ReportPrimary{Component: l.component}) // a failed report is retried at the next health check
		}
	}
}

func (p *primaryLoop) checkHealth(ctx context.Context, r state.Instance) state.Vitals {
	if space, err := disk.SpaceAt(p.cfg.StateDir(p.component)); err == nil && space.Size > 0 && space.Free < minFreeBytes {
		return state.Vitals{Fault: "the primary's disk is full"}
	}
	if r.Phase == state.Failed {
		return state.Vitals{Fault: "the database server does not start: " + r.Reason}
	}
	v := p.localServerCopy(p.component).Vitals(ctx)
	// A server blocked on its disk may report no wait, or a wait for a lock. The directory sync below then hangs too, which reveals the stall.
	if seemsWell := v == (state.Vitals{}); seemsWell && p.isDiskFailing() {
		v.Fault = diskFaultMessage
	}
	return v
}

func (l *controlLoop) isDiskFailing() bool {
	return l.cfg.Sick() && errors.Is(l.syncDir(l.cfg.StateDir(l.component)), syscall.EIO)
}

// reportPrimaryHealth proposes a report on the primary's health. It does not wait for the local State to update, which a failing disk would block.
func (m *Manager) reportPrimaryHealth(ctx context.Context, s *state.State, report state.ReportPrimary) error {
	report.Node = m.cfg.Node
	report.Epoch = s.Custody.At(report.Component).Epoch
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := m.cfg.ProposeAround(ctx, report)
	if err != nil {
		return err
	}
	return res[0].Err()
}
