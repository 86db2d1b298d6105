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
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// This file compares a new version of a published service with the one that it replaces. health.JudgeVisit and
// health.JudgeRequests decide.

const (
	visitPause = 500 * time.Millisecond
	// predecessorPatience bounds the visit of a predecessor. One that is slower is no standard.
	predecessorPatience = 5 * time.Second
)

// comparisons is what the agent remembers of visits.
type comparisons struct {
	kept keptBaselines

	mu       sync.Mutex
	before   map[baseline]func() health.Answer
	warnings map[string]string // by instance
}

// baseline names the answer of the version that a generation replaces.
type baseline struct {
	system, service, port string
	generation            uint64
}

func (b baseline) isOver(s *state.State) bool {
	sys, exists := s.Systems.Get(b.system)
	settled, _ := s.Intent(b.system, sys.Settled)
	return !exists || b.generation <= settled.Last
}

// worse is the failure of an instance that serves worse than its predecessor. No further try follows it.
type worse struct{ error }

func (w worse) Unwrap() error { return w.error }

// recordBaselines visits the predecessor while it still runs: it may have to stop first.
func (a *Agent) recordBaselines(ctx context.Context, s *state.State, r state.Instance) error {
	for _, v := range health.Compared(s, r) {
		a.baseline(ctx, s, r, v)
	}
	a.portsBefore(ctx, s, r)
	return nil
}

// baseline returns what the predecessor answered when the first instance of r's generation asked it.
func (a *Agent) baseline(ctx context.Context, s *state.State, r state.Instance, v state.Visit) health.Answer {
	c, key := &a.comparisons, baseline{r.System, r.Service, v.Port, r.First}
	c.mu.Lock()
	answer := c.before[key]
	if answer == nil {
		maps.DeleteFunc(c.before, func(b baseline, _ func() health.Answer) bool { return b.isOver(s) })
		answer = sync.OnceValue(func() health.Answer { return a.findBaseline(ctx, s, r, v) })
		c.before[key] = answer
	}
	c.mu.Unlock()
	return answer()
}

func (a *Agent) visitPredecessor(ctx context.Context, s *state.State, r state.Instance, v state.Visit) (answer health.Answer) {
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

// HandleVisit visits an instance of this node, for the one that replaces it.
func (a *Agent) HandleVisit(ctx context.Context, q rpc.VisitRequest) (health.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, predecessorPatience)
	defer cancel()
	s := a.cfg.Replica.State()
	old := s.Instances.At(q.Instance)
	if old.Node != a.cfg.Node || old.System != q.System || old.Service != q.Service {
		return health.Answer{}, nil
	}
	if q.Port == everyPort {
		return a.instances.survey(ctx, old), nil
	}
	v, published := s.Systems.At(q.System).VisitOf(q.Service, q.Port)
	_, hasPort := old.Spec.Ports[q.Port]
	if !published || !hasPort {
		return health.Answer{}, nil
	}
	return a.instances.visit(ctx, s, old, v, q.Request), nil
}

// visit asks a running instance once.
func (i *instances) visit(ctx context.Context, s *state.State, r state.Instance, v state.Visit, request bool) health.Answer {
	m := i.modules.of(r.Spec.Type)
	if m == nil {
		return health.Answer{}
	}
	visitable, ok := m.Module.(activate.Visitable)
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

// awaitServing returns when an instance that has started serves no worse than its predecessor. It gets no requests before.
func (a *Agent) awaitServing(ctx context.Context, s *state.State, r state.Instance) error {
	var warnings []string
	for _, v := range health.Compared(s, r) {
		verdict := a.visitUntilJudged(ctx, s, r, v, a.baseline(ctx, s, r, v))
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case verdict.Fails && health.MayFail(s, r):
			return worse{errors.New(verdict.Why)}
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

func (a *Agent) visitUntilJudged(ctx context.Context, s *state.State, r state.Instance, v state.Visit, before health.Answer) health.Verdict {
	began := time.Now()
	work, stop := a.instances.watchProgress(ctx, r)
	defer stop()
	timeout := max(health.JudgeVisit(r, v, health.Answer{Reception: health.Silent}, before).Patience, health.WarningPatience)
	for {
		limited, cancel := context.WithTimeout(ctx, timeout)
		answer := a.instances.visit(limited, s, r, v, health.GetsRequest(r, v))
		cancel()
		verdict := health.JudgeVisit(r, v, answer, before)
		age := time.Since(began)
		mayBeMigrating := verdict.Fails && answer.Reception != health.Erring
		wasHeld := verdict.Fails && a.instances.holdsOf(&r.InstanceSpec).Left(verdict.Patience) > 0
		hasTime := age < verdict.Patience || wasHeld || mayBeMigrating && work.overtime(ctx, age, verdict.Patience) > 0
		if hasTime && ctx.Err() == nil {
			wait.For(ctx, visitPause)
			continue
		}
		if verdict.Why == "" {
			return verdict
		}
		switch now := a.visitPredecessor(ctx, a.cfg.Replica.State(), r, v); {
		case verdict.Fails && now.Reception != health.NotAsked: // the fault may be that of something that both versions need
			return health.JudgeVisit(r, v, answer, now)
		case now.Reception == health.Served && before.Reception != health.Served: // it was starting, as after a boot
			return a.visitUntilJudged(ctx, s, r, v, now)
		}
		return verdict
	}
}

func (c *comparisons) warn(s *state.State, inst, warning string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.warnings, func(key, _ string) bool { return !s.Instances.Has(key) })
	c.warnings[inst] = warning
}

// tellWarnings adds what the visits of new instances have found to their observations.
func (c *comparisons) tellWarnings(all map[string]Observation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for inst, warning := range c.warnings {
		if ob, observed := all[inst]; observed {
			ob.StartWarning = warning
			all[inst] = ob
		}
	}
}

// prove ends the trial of an instance that has been well.
func (a *Agent) prove(ctx context.Context, s *state.State, r state.Instance) {
	if a.instances.holdsOf(&r.InstanceSpec).Since(time.Now()) { // it is not probed meanwhile
		wait.For(ctx, healthEvery)
		return
	}
	if err := a.awaitLastPorts(ctx, s, r); errors.As(err, &worse{}) && ctx.Err() == nil {
		a.giveUp(ctx, s, r, err.Error())
		return
	} else if err != nil { // the next turn sees what has become of it
		wait.For(ctx, portPause)
		return
	}
	if why := a.failingRequests(ctx, s, r); why != "" {
		a.giveUp(ctx, s, r, why)
		return
	}
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Proven, Claim: r.Claim})
}

// failingRequests returns why the real requests of its trial speak against an instance, or "".
func (a *Agent) failingRequests(ctx context.Context, s *state.State, r state.Instance) string {
	if a.cfg.Tally == nil || len(health.Compared(s, r)) == 0 {
		return ""
	}
	_, well := a.own.conditions()
	since, runs := well[r.Key]
	if !runs || a.instances.holdsOf(&r.InstanceSpec).Since(since) {
		return ""
	}
	tally := func(upstream string) []health.Tally {
		q := health.TallyQuery{System: r.System, Service: r.Service, Upstream: upstream, Ages: health.TrialAges(s, r, since, time.Now())}
		return a.cfg.Tally(ctx, q).Of(r.System, r.Service, len(q.Ages))
	}
	own := tally(r.Node)
	if !own[0].MayBeFailing() {
		return ""
	}
	return health.JudgeRequests(own, tally(""))
}
