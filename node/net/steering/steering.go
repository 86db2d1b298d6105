// Package steering directs outside clients to the nodes that can serve them, by updating DNS records and moving floating IP addresses. Package
// serving makes the decisions. See DESIGN.md.
package steering

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/floating"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// A failed call to a DNS provider or hook is retried with this back-off. A single failure is not reported as a problem.
	minRetryDelay, maxRetryDelay = time.Second, 30 * time.Second
	failuresBeforeReporting      = 2
	// stepRetryPause is the pause before retrying a step that failed in the cluster itself, for example without a quorum.
	stepRetryPause = time.Second
	maxReasonBytes = 600 // size limit in bytes for the text of a DNS provider's or hook's failure
)

// Config holds the settings and dependencies of a Manager.
type Config struct {
	Node    string        // this node's id
	Allowed rights.Source // says whether a hook may run as root
	Log     *slog.Logger
	Emit    func(api.Event)

	Changes   func() (changed <-chan struct{}, stop func())
	Known     func() *state.State                         // returns the newest committed State, even after a boot without a quorum
	Read      func(context.Context) (*state.State, error) // returns the up-to-date State, or fails without a quorum
	Propose   func(context.Context, state.Command) error  // commits a command, and returns once Known shows the change
	HasLeader func() bool
	Secret    func(s *state.State, system, name string) ([]byte, error)

	// SetFloating sends this node's floating address claims to its keeper (process supervisor).
	SetFloating func(context.Context, floating.Claims) (map[netip.Addr]floating.Status, error)
	// Answers reports whether a node's ingress responds promptly and positively to an HTTP health check.
	Answers func(ctx context.Context, s *state.State, node string) bool
	// Knocks returns the results of probing the nodes' public ports from other nodes. Knocked signals that these results have changed.
	Knocks    func() serving.Findings
	Knocked   <-chan struct{}
	Transport http.RoundTripper // for requests to Cloudflare; nil means the default transport
}

// Manager holds floating addresses on one node. While that node is the leader, it also assigns them and updates DNS records.
type Manager struct {
	cfg       Config
	obstacles atomic.Pointer[[]state.Obstacle]
}

// New returns a Manager, which stays idle until Hold, LeadRecords or LeadAddresses is called.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// steeringStateInputs are the parts of State that this package depends on. Most log entries change none of them.
type steeringStateInputs struct {
	routingInputs
	systems   state.Table[state.System]
	nodes     state.Table[state.Node]
	entrances state.Table[state.Entrance]
	addresses state.Table[state.Address]
	records   state.Table[state.DNSRecords]
	hooks     uint64
}

// routingInputs are the parts of State that determine a proxy's routes. A proxy whose agent is down misses their changes.
type routingInputs struct {
	generations  state.Table[state.Generation]
	custody      state.Table[state.Custody]
	certificates state.Table[state.Certificate]
	secrets      state.Table[state.Secret]
}

func stateInputsOf(s *state.State) steeringStateInputs {
	return steeringStateInputs{routingInputs{s.Gens, s.Custody, s.Certificates, s.Secrets}, s.Systems, s.Nodes, s.Entrances, s.Addresses, s.DNSRecords, s.Cluster.Issuers.Settings.Revision}
}

// stepFunc does the work that is due for one host or address. It returns when to run again; zero means at the next change of State.
type stepFunc[T any] func(ctx context.Context, subject T) (wake time.Time)

// hostOrAddressWorker runs the steps for one host or address in its own goroutine, so that a hanging provider delays no other host or address.
type hostOrAddressWorker[T any] struct {
	subject atomic.Pointer[T]
	changed chan struct{} // signals a new subject; capacity 1
	stop    func()
}

// runWorkers runs a worker for each host or address that subjects finds in State, until ctx ends. It sets no timer while there are none.
func runWorkers[T any](ctx context.Context, m *Manager, knocked <-chan struct{}, subjects func(*state.State) map[string]T, begin func() stepFunc[T]) {
	changed, stop := m.cfg.Changes()
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	workers := map[string]*hostOrAddressWorker[T]{}
	var seen steeringStateInputs
	var seenKnocks serving.Findings
	for ; ctx.Err() == nil; wait.Until(ctx, time.Time{}, changed, knocked) {
		s, knocks, began := m.cfg.Known(), m.cfg.Knocks(), time.Now()
		if stateInputsOf(s) == seen && maps.Equal(knocks, seenKnocks) {
			continue
		}
		seen, seenKnocks = stateInputsOf(s), knocks
		wanted := subjects(s)
		for key, w := range workers {
			if _, stays := wanted[key]; !stays {
				w.stop()
				delete(workers, key)
			}
		}
		for key, subject := range wanted {
			if workers[key] == nil {
				workers[key] = startWorker(ctx, &running, subject, begin())
			}
			workers[key].notify(subject)
		}
		wait.Rest(ctx, began)
	}
}

func startWorker[T any](ctx context.Context, running *sync.WaitGroup, subject T, next stepFunc[T]) *hostOrAddressWorker[T] {
	w := &hostOrAddressWorker[T]{changed: make(chan struct{}, 1)}
	w.subject.Store(&subject)
	ctx, w.stop = context.WithCancel(ctx)
	running.Go(func() {
		for wait.Until(ctx, time.Time{}, w.changed); ctx.Err() == nil; {
			wait.Until(ctx, next(ctx, *w.subject.Load()), w.changed)
		}
	})
	return w
}

func (w *hostOrAddressWorker[T]) notify(subject T) {
	w.subject.Store(&subject)
	wait.Wake(w.changed)
}

// retrySchedule decides when to call a DNS provider or hook again. goal is a fingerprint of the desired configuration.
type retrySchedule struct {
	goal     string
	next     time.Time // time of the next call; zero if the goal is reached and needs no further check
	failures int
	pauses   wait.Backoff
}

// isDue reports whether to call the provider or hook now. A changed goal is due at once.
func (t *retrySchedule) isDue(goal string) bool {
	return goal != t.goal || !t.next.IsZero() && !time.Now().Before(t.next)
}

func (t *retrySchedule) recordSuccess(goal string, next time.Time) {
	*t = retrySchedule{goal: goal, next: next}
}

// recordFailure schedules a retry, and returns the fault to store in State. Until the call has failed repeatedly, it returns have unchanged.
func (t *retrySchedule) recordFailure(goal string, have state.ProviderFault, err error) state.ProviderFault {
	t.pauses.First, t.pauses.Most = minRetryDelay, maxRetryDelay
	if t.goal, t.next, t.failures = goal, time.Now().Add(t.pauses.Next()), t.failures+1; t.failures < failuresBeforeReporting {
		return have
	}
	if have.Reason = health.PlainText(err.Error(), maxReasonBytes); have.Since.IsZero() {
		have.Since = time.Now().UTC()
	}
	return have
}

func (m *Manager) emitf(kind, system, format string, args ...any) {
	m.cfg.Emit(api.Event{Kind: kind, System: system, Message: fmt.Sprintf(format, args...)})
}
