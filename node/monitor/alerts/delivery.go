package alerts

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// maxRetryPauseInCheckIntervals is the longest pause after a failed delivery, as a multiple of the check interval.
const maxRetryPauseInCheckIntervals = 4

// receiverState tracks the deliveries to one alert receiver. Only one attempt runs at a time, so messages stay in order.
type receiverState struct {
	added         time.Time // when the alert receiver was added (state.Receiver.At), to notice when it is replaced
	lastDelivered time.Time
	retry         time.Time
	failures      int              // consecutive failed deliveries
	attempt       *deliveryAttempt // the current attempt; nil once its result is recorded
}

type deliveryAttempt struct {
	notice health.Notice
	began  time.Time
	ended  atomic.Bool // true once err is valid
	err    error
}

func (at *deliveryAttempt) isDelivered() bool {
	e, failed := errors.AsType[*notify.Error](at.err)
	return at.err == nil || failed && e.Partial
}

func (at *deliveryAttempt) resultCommand(al health.Alerting) state.RecordAlerts {
	switch {
	case at.err == nil:
		return al.Delivered(at.notice, "")
	case at.isDelivered():
		return al.PartlyDelivered(at.notice, at.err.Error())
	}
	return al.Delivered(at.notice, at.err.Error())
}

// startDueDeliveries starts sending the notifications that are due. present supplies the newest message of each problem.
func (a *Alerter) startDueDeliveries(ctx context.Context, al health.Alerting, present problemCheckResult) {
	maps.DeleteFunc(a.receivers, func(name string, l *receiverState) bool { return !al.State.Receivers.At(name).At.Equal(l.added) })
	for name, r := range al.State.Receivers.All() {
		if a.receivers[name] == nil {
			a.receivers[name] = &receiverState{added: r.At}
		}
		l := a.receivers[name]
		if l.attempt != nil || al.Now.Before(l.retry) {
			continue
		}
		if notice, due := al.Due(r, l.lastDelivered); due {
			l.attempt = a.startDelivery(ctx, al, notice, present)
		}
	}
}

func (a *Alerter) startDelivery(ctx context.Context, al health.Alerting, notice health.Notice, present problemCheckResult) *deliveryAttempt {
	at := &deliveryAttempt{notice: notice, began: al.Now}
	a.senders.Go(func() {
		at.err = a.sendNotification(ctx, al.State, notice.Receiver, buildNotification(al.State, notice, present))
		at.ended.Store(true)
		wait.Wake(a.finished)
	})
	return at
}

// recordFinishedDeliveries records the results of finished deliveries. A result that cannot be committed yet is kept, so that an election causes no
// repeated message.
func (a *Alerter) recordFinishedDeliveries(ctx context.Context) {
	for name, l := range a.receivers {
		at := l.attempt
		if at == nil || !at.ended.Load() {
			continue
		}
		if err := a.recordDeliveryAttempt(ctx, at); err != nil {
			a.cfg.Log.Debug("cannot record that an alert was sent to an alert receiver", "receiver", name, "err", err)
			return
		}
		if l.attempt = nil; at.isDelivered() {
			l.lastDelivered, l.failures = at.began, 0
			continue
		}
		if l.failures++; l.failures == 1 {
			a.cfg.Log.Warn("delivering alerts failed", "receiver", name, "err", at.err)
		}
		l.retry = at.began.Add(time.Duration(min(l.failures, maxRetryPauseInCheckIntervals)) * alertCheckInterval(a.cfg.Known()))
		if e, ok := errors.AsType[*notify.Error](at.err); ok && e.RetryAfter > 0 {
			l.retry = time.Now().Add(e.RetryAfter)
		}
	}
}

func (a *Alerter) recordDeliveryAttempt(ctx context.Context, at *deliveryAttempt) error {
	al := health.Alerting{State: a.cfg.Known(), Now: time.Now()}
	if kept := a.outage.Load(); kept != nil {
		al.State = stateWithOnlyAlert(al.State, *kept)
		for _, alert := range at.resultCommand(al).Set {
			a.saveOutageAlert(&alert)
		}
		return nil
	}
	if a.cfg.Replica.Leader() == "" {
		return rpc.ErrNoLeader
	}
	return a.proposeAlerts(ctx, at.resultCommand(al))
}
