package alerts

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// maxRetryChecks is the longest pause after a failure, in checks.
const maxRetryChecks = 4

// line is what a node remembers of one receiver. It has one attempt at a time, so messages keep their order.
type line struct {
	added    time.Time // Receiver.At
	reached  time.Time
	retry    time.Time
	failures int      // in a row
	attempt  *attempt // until its result is recorded
}

type attempt struct {
	notice health.Notice
	began  time.Time
	ended  atomic.Bool // err is set
	err    error
}

// arrived reports whether the notice needs no further attempt.
func (at *attempt) arrived() bool {
	e, failed := errors.AsType[*notify.Error](at.err)
	return at.err == nil || failed && e.Partial
}

func (at *attempt) result(al health.Alerting) state.RecordAlerts {
	switch {
	case at.err == nil:
		return al.Delivered(at.notice, "")
	case at.arrived():
		return al.PartlyDelivered(at.notice, at.err.Error())
	}
	return al.Delivered(at.notice, at.err.Error())
}

// dispatch starts the deliveries that are due. present has the newest messages of the problems.
func (a *Alerter) dispatch(ctx context.Context, al health.Alerting, present look) {
	maps.DeleteFunc(a.lines, func(name string, l *line) bool { return !al.State.Receivers.At(name).At.Equal(l.added) })
	for name, r := range al.State.Receivers.All() {
		if a.lines[name] == nil {
			a.lines[name] = &line{added: r.At}
		}
		l := a.lines[name]
		if l.attempt != nil || al.Now.Before(l.retry) {
			continue
		}
		if notice, due := al.Due(r, l.reached); due {
			l.attempt = a.start(ctx, al, notice, present)
		}
	}
}

func (a *Alerter) start(ctx context.Context, al health.Alerting, notice health.Notice, present look) *attempt {
	at := &attempt{notice: notice, began: al.Now}
	a.senders.Go(func() {
		at.err = a.send(ctx, al.State, notice.Receiver, notification(al.State, notice, present))
		at.ended.Store(true)
		select {
		case a.finished <- struct{}{}:
		default:
		}
	})
	return at
}

// settle records the attempts that have ended. One that cannot be recorded yet waits, so an election repeats nothing.
func (a *Alerter) settle(ctx context.Context) {
	for name, l := range a.lines {
		at := l.attempt
		if at == nil || !at.ended.Load() {
			continue
		}
		if err := a.recordAttempt(ctx, at); err != nil {
			a.cfg.Log.Debug("cannot record that an alert was sent to an alert receiver", "receiver", name, "err", err)
			return
		}
		if l.attempt = nil; at.arrived() {
			l.reached, l.failures = at.began, 0
			continue
		}
		if l.failures++; l.failures == 1 {
			a.cfg.Log.Warn("delivering alerts failed", "receiver", name, "err", at.err)
		}
		l.retry = at.began.Add(time.Duration(min(l.failures, maxRetryChecks)) * interval(a.cfg.Known()))
		if e, ok := errors.AsType[*notify.Error](at.err); ok && e.RetryAfter > 0 {
			l.retry = time.Now().Add(e.RetryAfter)
		}
	}
}

func (a *Alerter) recordAttempt(ctx context.Context, at *attempt) error {
	al := health.Alerting{State: a.cfg.Known(), Now: time.Now()}
	if kept := a.outage.Load(); kept != nil {
		al.State = withOnly(al.State, *kept)
		for _, alert := range at.result(al).Set {
			a.keepOutage(&alert)
		}
		return nil
	}
	if a.cfg.Replica.Leader() == "" {
		return peer.ErrNoLeader
	}
	return a.record(ctx, at.result(al))
}
