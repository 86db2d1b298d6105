package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/startup"
)

const (
	// busyEventPause keeps an instance at the edge of its capacity from filling the events.
	busyEventPause = 10 * time.Minute
	// longestDoubt bounds how long a silent proxy can keep a hung instance from its restart.
	longestDoubt = 5 * time.Minute
)

// timeouts is what the agent remembers of an instance's probes that time out in a row.
type timeouts struct {
	unexcused time.Time // since when; zero if the last probe came back in time
	sent      uint64    // by its ports, at the last one
	told      time.Time // of the last event
}

// loadOf says whether the failure of a probe counts. health.JudgeTimeout decides.
func (i *instances) loadOf(ctx context.Context, r state.Instance, series *timeouts, failure error, took time.Duration) health.Load {
	if failure == nil {
		i.punctual.Store(r.Key, true)
	} else {
		i.punctual.Delete(r.Key)
	}
	if h := i.healthOf(&r.InstanceSpec); failure == nil || h == nil || !health.TimedOut(*h, took) {
		series.unexcused = time.Time{}
		return health.InTime
	}
	clients := i.clientsOf(ctx, r, took)
	sent := i.sentBy(ctx, r)
	clients.Sent = !series.unexcused.IsZero() && sent > series.sent || i.answersPools(ctx, r, took)
	series.sent = max(series.sent, sent)
	if series.unexcused.IsZero() {
		series.unexcused = time.Now()
	}
	clients.Incomplete = clients.Incomplete && time.Since(series.unexcused) < longestDoubt
	load := health.JudgeTimeout(r, clients)
	if load != health.Busy {
		return load
	}
	series.unexcused = time.Now()
	if time.Since(series.told) > busyEventPause {
		series.told = time.Now()
		i.cfg.emit("busy", r.InstanceSpec, "the service's health check timed out after %v, under load; the service is not restarted while it still serves clients", took.Round(100*time.Millisecond))
	}
	return load
}

func (i *instances) clientsOf(ctx context.Context, r state.Instance, took time.Duration) (c health.Clients) {
	s := i.cfg.Replica.State()
	_, well := i.own.conditions()
	ages := health.ProbeAges(took, time.Since(well[r.Key]))
	tally := func(upstream string) []health.Tally {
		if i.cfg.TallyAll == nil || len(s.Systems.At(r.System).Visits(r.Service)) == 0 {
			return make([]health.Tally, len(ages))
		}
		all, complete := i.cfg.TallyAll(ctx, health.TallyQuery{System: r.System, Service: r.Service, Upstream: upstream, Ages: ages})
		c.Incomplete = c.Incomplete || !complete
		return all.Of(r.System, r.Service, len(ages))
	}
	c.Own = tally(r.Node)
	c.All = tally("")
	c.Shared = slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		_, passes := i.punctual.Load(o.Key)
		return o.Node == r.Node && o.Index != r.Index && passes
	})
	return c
}

// answersPools reports whether clients that keep their connections have got an answer during a probe.
func (i *instances) answersPools(ctx context.Context, r state.Instance, took time.Duration) bool {
	span := took + 5*time.Second // a busy server may answer all of them at once, as Redis does
	if !r.Spec.Launch.Container.HasGateway() {
		return process.AnsweredWithin(span, 0, slices.Collect(maps.Values(r.Spec.Ports)))
	}
	pid, _, err := i.mainProcess(ctx, r)
	if err != nil {
		return false
	}
	var inside []int
	for _, port := range startup.Listeners(pid).Open {
		inside = append(inside, port.Number)
	}
	return process.AnsweredWithin(span, pid, inside)
}

// sentBy returns the bytes of all ended connections to an instance's addresses. Probes go around those.
func (i *instances) sentBy(ctx context.Context, r state.Instance) (bytes uint64) {
	if i.cfg.Keeper == nil {
		return 0
	}
	_, traffic, _ := i.cfg.Keeper.Measure(ctx) // without an answer nothing speaks for the instance
	ports := slices.Collect(maps.Values(r.Spec.Ports))
	for _, t := range traffic {
		if slices.Contains(ports, t.Port) {
			bytes += t.Traffic.Sent
		}
	}
	return bytes
}

func (o *own) noteTimeout(inst string, timesOut bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now, ill := o.ill[inst]; ill {
		now.timesOut = timesOut
		o.ill[inst] = now
	}
}
