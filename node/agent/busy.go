package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/startup"
)

const (
	// overloadEventInterval limits how often an overloaded instance emits a "busy" event.
	overloadEventInterval = 10 * time.Minute
	// maxWaitForProxyRequestCounts limits how long a proxy that reports no request counts can delay the restart of a hung instance.
	maxWaitForProxyRequestCounts = 5 * time.Minute
)

type probeTimeouts struct {
	unexplainedSince time.Time // when the timeouts that load does not explain began; zero if the last probe answered in time
	bytesSent        uint64    // bytes that the instance's ports had sent at the last timeout
	lastEvent        time.Time // when the last "busy" event was emitted
}

// classifyProbeFailureByLoad decides, with health.JudgeTimeout, whether a failed health probe counts as a failure or only shows that the instance is busy.
func (i *instances) classifyProbeFailureByLoad(ctx context.Context, r state.Instance, series *probeTimeouts, failure error, took time.Duration) health.Load {
	if failure == nil {
		i.punctual.Store(r.Key, true)
	} else {
		i.punctual.Delete(r.Key)
	}
	if h := i.healthCheckOf(&r.InstanceSpec); failure == nil || h == nil || !health.TimedOut(*h, took) {
		series.unexplainedSince = time.Time{}
		return health.InTime
	}
	clients := i.clientActivity(ctx, r, took)
	sent := i.bytesSent(ctx, r)
	clients.Sent = !series.unexplainedSince.IsZero() && sent > series.bytesSent || i.hasAnsweredOpenConnections(ctx, r, took)
	series.bytesSent = max(series.bytesSent, sent)
	if series.unexplainedSince.IsZero() {
		series.unexplainedSince = time.Now()
	}
	clients.Incomplete = clients.Incomplete && time.Since(series.unexplainedSince) < maxWaitForProxyRequestCounts
	load := health.JudgeTimeout(r, clients)
	if load != health.Busy {
		return load
	}
	series.unexplainedSince = time.Now()
	if time.Since(series.lastEvent) > overloadEventInterval {
		series.lastEvent = time.Now()
		i.cfg.emit("busy", r.InstanceSpec, "the service's health check timed out after %v, under load; the service is not restarted while it still serves clients", took.Round(100*time.Millisecond))
	}
	return load
}

func (i *instances) clientActivity(ctx context.Context, r state.Instance, took time.Duration) (c health.Clients) {
	s := i.cfg.Replica.State()
	_, well := i.own.conditions()
	ages := health.ProbeAges(took, time.Since(well[r.Key]))
	tally := func(upstream string) []health.Tally {
		if len(s.Systems.At(r.System).Visits(r.Service)) == 0 {
			return make([]health.Tally, len(ages))
		}
		periods, complete := i.cfg.tally(ctx, health.TallyQuery{System: r.System, Service: r.Service, Upstream: upstream, Ages: ages})
		c.Incomplete = c.Incomplete || !complete
		return periods
	}
	c.Own = tally(r.Node)
	c.All = tally("")
	c.Shared = slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		_, passes := i.punctual.Load(o.Key)
		return o.Node == r.Node && o.Index != r.Index && passes
	})
	return c
}

// hasAnsweredOpenConnections reports whether the instance sent data on long-lived client connections (pools) during a health probe.
func (i *instances) hasAnsweredOpenConnections(ctx context.Context, r state.Instance, took time.Duration) bool {
	span := took + 5*time.Second // a busy server may answer all clients in one burst, as Redis does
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

// bytesSent returns the bytes that an instance has sent on all closed connections to its addresses. Health probes bypass those addresses.
func (i *instances) bytesSent(ctx context.Context, r state.Instance) (bytes uint64) {
	if i.cfg.Keeper == nil {
		return 0
	}
	_, traffic, _ := i.cfg.Keeper.Measure(ctx) // if the keeper (process supervisor) does not answer, the instance counts as having sent nothing
	ports := slices.Collect(maps.Values(r.Spec.Ports))
	for _, t := range traffic {
		if slices.Contains(ports, t.Port) {
			bytes += t.Traffic.Sent
		}
	}
	return bytes
}

func (o *own) recordProbeTimeout(inst string, timesOut bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now, ill := o.ill[inst]; ill {
		now.timesOut = timesOut
		o.ill[inst] = now
	}
}
