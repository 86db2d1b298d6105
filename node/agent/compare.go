package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file compares a published service's new version with the previous one (its predecessor) by test requests ("visits") and by real requests.
// health.JudgeVisit and health.JudgeRequests make the decisions.

const (
	testRequestInterval = 500 * time.Millisecond
	// previousVersionProbeTimeout limits a test request to the previous version. A version that is slower is not used as a baseline.
	previousVersionProbeTimeout = 5 * time.Second
)

// versionComparisons holds the previous versions' responses to test requests, and the warnings from comparing new versions with them.
type versionComparisons struct {
	file baselineResponseFile

	mu        sync.Mutex
	baselines map[baselineResponseKey]func() health.Answer
	warnings  map[string]string // the comparison's warning for each new instance, by instance key
}

// baselineResponseKey identifies the response of the service version that a generation replaces.
type baselineResponseKey struct {
	system, service, port string
	generation            uint64
}

func (b baselineResponseKey) isObsolete(s *state.State) bool {
	sys, exists := s.Systems.Get(b.system)
	settled, _ := s.Intent(b.system, sys.Settled)
	return !exists || b.generation <= settled.Last
}

// regressionError says that a new instance serves worse than the previous version. Its start is not retried.
type regressionError struct{ error }

func (w regressionError) Unwrap() error { return w.error }

// recordPreviousVersionResponses sends test requests to the previous version while that still runs, because it may have to stop before the new one starts.
func (a *Agent) recordPreviousVersionResponses(ctx context.Context, s *state.State, r state.Instance) error {
	for _, v := range health.Compared(s, r) {
		a.previousVersionResponse(ctx, s, r, v)
	}
	a.previousVersionPorts(ctx, s, r)
	return nil
}

// previousVersionResponse returns how the previous version responded when the first instance of r's generation sent it a test request.
func (a *Agent) previousVersionResponse(ctx context.Context, s *state.State, r state.Instance, v state.Visit) health.Answer {
	c, key := &a.comparisons, baselineResponseKey{r.System, r.Service, v.Port, r.First}
	c.mu.Lock()
	answer := c.baselines[key]
	if answer == nil {
		maps.DeleteFunc(c.baselines, func(b baselineResponseKey, _ func() health.Answer) bool { return b.isObsolete(s) })
		answer = sync.OnceValue(func() health.Answer { return a.findPreviousVersionResponse(ctx, s, r, v) })
		c.baselines[key] = answer
	}
	c.mu.Unlock()
	return answer()
}

func (a *Agent) probePreviousVersion(ctx context.Context, s *state.State, r state.Instance, v state.Visit) (answer health.Answer) {
	old, found := health.Predecessor(s, r)
	if !found {
		return answer
	}
	q := rpc.VisitRequest{System: r.System, Service: r.Service, Instance: old.Key, Port: v.Port, Request: health.GetsRequest(r, v)}
	var err error
	if old.Node == a.cfg.Node {
		answer, err = a.HandleVisit(ctx, q)
	} else {
		answer, err = rpc.Ask(ctx, rpc.Visit, a.cfg.Peers, old.Node, q)
	}
	if err != nil && ctx.Err() == nil {
		a.cfg.Log.Warn("cannot send a test request to the service's previous version", "service", r.Service, "err", err)
	}
	answer.Text = fmt.Sprintf("%.100s", answer.Text)
	return answer
}

// HandleVisit sends a test request to an instance on this node, on behalf of the new instance that replaces it.
func (a *Agent) HandleVisit(ctx context.Context, q rpc.VisitRequest) (health.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, previousVersionProbeTimeout)
	defer cancel()
	s := a.cfg.Replica.State()
	old := s.Instances.At(q.Instance)
	if old.Node != a.cfg.Node || old.System != q.System || old.Service != q.Service {
		return health.Answer{}, nil
	}
	if q.Port == listAllPortsWildcard {
		return a.instances.answerPortQuery(ctx, old), nil
	}
	v, published := s.Systems.At(q.System).VisitOf(q.Service, q.Port)
	_, hasPort := old.Spec.Ports[q.Port]
	if !published || !hasPort {
		return health.Answer{}, nil
	}
	return a.instances.sendTestRequest(ctx, s, old, v, q.Request), nil
}

// sendTestRequest sends one HTTP request to a running instance, or only connects to it if request is false.
func (i *instances) sendTestRequest(ctx context.Context, s *state.State, r state.Instance, v state.Visit, request bool) health.Answer {
	visitable, ok := moduleAs[activate.Visitable](i.modules, r.Spec.Type)
	if !ok {
		return health.Answer{}
	}
	status, err := visitable.Visit(ctx, i.of(s, r.InstanceSpec, r.Claim), v, request)
	switch {
	case err == nil:
		return health.Answer{Reception: health.ReceptionOf(status), Text: strings.TrimSpace(fmt.Sprint(status, " ", http.StatusText(status)))}
	case errors.Is(err, activate.ErrNotRunning):
		return health.Answer{}
	case errors.As(err, &activate.UnreachableError{}):
		return health.Answer{Reception: health.Unreachable, Text: err.Error()}
	case ctx.Err() != nil:
		return health.Answer{Reception: health.Silent, Text: "silence"}
	}
	return health.Answer{Reception: health.Unready, Text: fmt.Sprintf("no response (%.200v)", err)}
}

// awaitServingLikeOldVersion waits until a started instance serves no worse than the previous version. Until then it gets no client requests.
func (a *Agent) awaitServingLikeOldVersion(ctx context.Context, s *state.State, r state.Instance) error {
	var warnings []string
	for _, v := range health.Compared(s, r) {
		verdict := a.probeUntilVerdict(ctx, s, r, v, a.previousVersionResponse(ctx, s, r, v))
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case verdict.Fails && health.MayFail(s, r):
			return regressionError{errors.New(verdict.Why)}
		case verdict.Why != "":
			warnings = append(warnings, verdict.Why)
		}
	}
	if warning := a.instances.withoutSecrets(s, r.InstanceSpec, strings.Join(warnings, "; ")); warning != "" {
		a.cfg.emit("warning", r.InstanceSpec, "%s", warning)
		a.comparisons.warn(s, r.Key, warning)
	}
	return nil
}

func (a *Agent) probeUntilVerdict(ctx context.Context, s *state.State, r state.Instance, v state.Visit, before health.Answer) health.Verdict {
	began := time.Now()
	work, stop := a.instances.watchStartupProgress(ctx, r)
	defer stop()
	timeout := max(health.JudgeVisit(r, v, health.Answer{Reception: health.Silent}, before).Patience, health.WarningPatience)
	for {
		limited, cancel := context.WithTimeout(ctx, timeout)
		answer := a.instances.sendTestRequest(limited, s, r, v, health.GetsRequest(r, v))
		cancel()
		verdict := health.JudgeVisit(r, v, answer, before)
		age := time.Since(began)
		mayBeMigrating := verdict.Fails && answer.Reception != health.Erring
		wasHeld := verdict.Fails && a.instances.holdsOf(&r.InstanceSpec).Left(verdict.Patience) > 0
		hasTime := age < verdict.Patience || wasHeld || mayBeMigrating && work.extraStartTime(ctx, age, verdict.Patience) > 0
		if hasTime && ctx.Err() == nil {
			wait.For(ctx, testRequestInterval)
			continue
		}
		if verdict.Why == "" {
			return verdict
		}
		switch now := a.probePreviousVersion(ctx, a.cfg.Replica.State(), r, v); {
		case verdict.Fails && now.Reception != health.NotAsked: // a dependency of both versions may be at fault
			return health.JudgeVisit(r, v, answer, now)
		case now.Reception == health.Served && before.Reception != health.Served: // the previous version was still starting, as after a boot
			return a.probeUntilVerdict(ctx, s, r, v, now)
		}
		return verdict
	}
}

func (c *versionComparisons) warn(s *state.State, inst, warning string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.warnings, func(key, _ string) bool { return !s.Instances.Has(key) })
	c.warnings[inst] = warning
}

// addWarnings adds the warnings from test requests to the observations of the new instances.
func (c *versionComparisons) addWarnings(all map[string]Observation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for inst, warning := range c.warnings {
		if ob, observed := all[inst]; observed {
			ob.StartWarning = warning
			all[inst] = ob
		}
	}
}

// finishObservationPeriod ends the observation period (trial) of an instance that has stayed healthy, after last checks of its ports and requests.
func (a *Agent) finishObservationPeriod(ctx context.Context, s *state.State, r state.Instance) {
	if a.instances.holdsOf(&r.InstanceSpec).Since(time.Now()) { // health probes pause while a mirrored disk blocks writes, so the observation period cannot end yet
		wait.For(ctx, healthEvery)
		return
	}
	if err := a.checkPortsAfterObservation(ctx, s, r); errors.As(err, &regressionError{}) && ctx.Err() == nil {
		a.giveUp(ctx, s, r, err.Error())
		return
	} else if err != nil { // the next pass of the agent loop checks the instance again
		wait.For(ctx, portPollInterval)
		return
	}
	if why := a.judgeRequestsDuringObservation(ctx, s, r); why != "" {
		a.giveUp(ctx, s, r, why)
		return
	}
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Proven, Claim: r.Claim})
}

// judgeRequestsDuringObservation returns why the client requests during an instance's observation period show that it is failing, or "".
func (a *Agent) judgeRequestsDuringObservation(ctx context.Context, s *state.State, r state.Instance) string {
	if len(health.Compared(s, r)) == 0 {
		return ""
	}
	_, well := a.own.conditions()
	since, runs := well[r.Key]
	if !runs || a.instances.holdsOf(&r.InstanceSpec).Since(since) {
		return ""
	}
	tally := func(upstream string) []health.Tally {
		q := health.TallyQuery{System: r.System, Service: r.Service, Upstream: upstream, Ages: health.TrialAges(s, r, since, time.Now())}
		periods, _ := a.cfg.tally(ctx, q)
		return periods
	}
	own := tally(r.Node)
	if !own[0].MayBeFailing() {
		return ""
	}
	return health.JudgeRequests(own, tally(""))
}
