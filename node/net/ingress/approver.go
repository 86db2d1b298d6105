package ingress

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Limits on the questions of one proxy. Hosts that the cluster lists have a budget of their own, so unknown names cannot delay them.
const (
	newHostQuestionsPerSecond = 20
	maxNewHostQuestions       = 4 // at a time
	maxWaitingQuestions       = 512
	rechecksPerSecond         = 5
	questionBurst             = 50
	// A client pays only for questions that end without an approval.
	clientRefusalsPerSecond = 0.2
	clientRefusalBurst      = 20

	maxRemembered = 16384 // verdicts, and also clients; well above certs.MaxApprovedHosts
)

type hostAnswer int

const (
	hostUnanswered hostAnswer = iota
	hostApproved
	hostRefused
)

type hostVerdict struct {
	answer    hostAnswer // the application's last answer; a question that fails keeps it
	at        time.Time  // when the last question ended
	isRelayed bool       // the last question ended with an approval, which the agent has got
}

type hostQuestion struct {
	site     *site
	host     string
	client   netip.Addr
	isListed bool // the cluster lists the host as approved
	isServed bool // the visitor can be served without waiting for the cluster
}

func (q hostQuestion) key() verdictKey { return verdictKey{q.site.System, q.host} }

type verdictKey struct{ system, host string }

// hostApprover asks an application which hosts it approves, remembers the answers, and protects the application from too many questions.
type hostApprover struct {
	server             *Server
	relay              func(routing.Approval) error
	newHosts, rechecks *rate.Limiter
	slots              chan struct{}

	mu       sync.Mutex // guards the fields below
	verdicts map[verdictKey]hostVerdict
	asking   map[verdictKey]chan struct{} // closed when the question has ended
	clients  map[netip.Addr]*rate.Limiter
	decoy    hostVerdict // on a name that no application should approve
}

func newHostApprover(s *Server, relay func(routing.Approval) error) *hostApprover {
	return &hostApprover{server: s, relay: relay, slots: make(chan struct{}, maxNewHostQuestions),
		newHosts: rate.NewLimiter(newHostQuestionsPerSecond, questionBurst), rechecks: rate.NewLimiter(rechecksPerSecond, questionBurst),
		verdicts: map[verdictKey]hostVerdict{}, asking: map[verdictKey]chan struct{}{}, clients: map[netip.Addr]*rate.Limiter{}}
}

// verdictOn returns the newest verdict on a host, after asking again if the verdict is old and the limits allow it.
func (a *hostApprover) verdictOn(ctx context.Context, q hostQuestion) hostVerdict {
	v, answered := a.askIfDue(q)
	if answered == nil {
		return v
	}
	patience := 2 * a.server.limits.question
	if q.isServed && v.answer != hostRefused { // a slow or dead application must not delay the hosts that it has approved
		patience = a.server.limits.recheck
	}
	wait.For(ctx, patience, answered)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.verdicts[q.key()]
}

// askIfDue returns the remembered verdict, and the end of the running question about the host, if there is one.
func (a *hostApprover) askIfDue(q hostQuestion) (hostVerdict, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v, lifetime := a.verdicts[q.key()], a.server.limits.refusal
	if q.isServed && v.answer != hostRefused {
		lifetime = a.server.limits.approval
	}
	switch {
	case time.Since(v.at) < lifetime:
		return v, nil
	case a.asking[q.key()] != nil:
		return v, a.asking[q.key()]
	case q.isListed && !a.rechecks.Allow(), !q.isListed && (len(a.asking) >= maxWaitingQuestions || !a.mayAsk(q.client)):
		return hostVerdict{answer: v.answer}, nil
	}
	answered := make(chan struct{})
	a.asking[q.key()] = answered
	go func() { // not the visitor's goroutine, because other visitors share the answer
		a.settle(q)
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.asking, q.key())
		close(answered)
	}()
	return v, answered
}

// mayAsk reports whether a client has refusals left. The caller holds mu.
func (a *hostApprover) mayAsk(client netip.Addr) bool {
	return a.clients[client] == nil || a.clients[client].Tokens() >= 1
}

// settle asks the application once it is the question's turn, and passes an approval or a fault on to the agent.
func (a *hostApprover) settle(q hostQuestion) {
	if !q.isListed {
		ctx, cancel := context.WithTimeout(a.server.running, a.server.limits.question)
		defer cancel()
		select {
		case a.slots <- struct{}{}:
			defer func() { <-a.slots }()
		case <-ctx.Done():
			return
		}
		a.mu.Lock()
		mayAsk := a.mayAsk(q.client) // again, because the client's earlier questions have been answered meanwhile
		a.mu.Unlock()
		if !mayAsk || a.newHosts.Wait(ctx) != nil {
			return
		}
	}
	answer, err := a.ask(q.site, q.host)
	if answer == hostApproved && a.approvesAnything(q.site) {
		answer, err = hostUnanswered, errors.New("it also approves a made-up name, so its approvals are ignored. It must answer 404 for unknown hosts")
	}
	if err != nil {
		_ = a.relay(routing.Approval{System: q.site.System, Fault: fmt.Sprintf("%.200s gave no verdict on %s: %.200v", q.site.ApproveHosts, q.host, err)}) // only for the event log
	}
	a.remember(q, answer, answer == hostApproved && a.relay(routing.Approval{System: q.site.System, Host: q.host}) == nil)
}

// approvesAnything detects a path that answers 200 to everything, as the fallback page of many applications does.
func (a *hostApprover) approvesAnything(to *site) bool {
	a.mu.Lock()
	decoy := a.decoy
	a.mu.Unlock()
	if time.Since(decoy.at) >= a.server.limits.refusal {
		if answer, err := a.ask(to, "isonomia-"+strings.ToLower(rand.Text())+".invalid"); err == nil {
			decoy.answer = answer
		}
		decoy.at = time.Now()
		a.mu.Lock()
		a.decoy = decoy
		a.mu.Unlock()
	}
	return decoy.answer == hostApproved
}

func (a *hostApprover) remember(q hostQuestion, answer hostAnswer, isRelayed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if answer != hostApproved && !q.isListed {
		if a.clients[q.client] == nil {
			makeRoom(a.clients, func(netip.Addr) bool { return true })
			a.clients[q.client] = rate.NewLimiter(clientRefusalsPerSecond, clientRefusalBurst)
		}
		a.clients[q.client].Reserve()
	}
	if answer == hostUnanswered {
		answer = a.verdicts[q.key()].answer
	}
	listed := a.server.approved.Load()
	makeRoom(a.verdicts, func(k verdictKey) bool { return !listed.has(q.site, k.host) }) // a flood must not erase that an approval was withdrawn
	a.verdicts[q.key()] = hostVerdict{answer: answer, at: time.Now(), isRelayed: isRelayed}
}

// makeRoom deletes a random dispensable entry from a full map.
func makeRoom[K comparable, V any](m map[K]V, isDispensable func(K) bool) {
	for key := range m {
		if len(m) < maxRemembered {
			return
		} else if isDispensable(key) {
			delete(m, key)
		}
	}
}

// ask sends one question to the service of the site's path. Access rules do not apply, so a site can hide the path from its visitors.
func (a *hostApprover) ask(to *site, host string) (hostAnswer, error) {
	ctx, cancel := context.WithTimeout(a.server.running, a.server.limits.question)
	defer cancel()
	path, query, _ := strings.Cut(to.ApproveHosts, "?")
	match, _ := to.matchPathRules(path)
	if match.rule == nil || len(match.rule.Backends) == 0 {
		return hostUnanswered, errors.New("its service is not deployed")
	}
	if match.stripsPrefix() {
		path = match.strippedPath()
	}
	// The question looks like a visit to the site's own host by HTTPS. Frameworks reject other hosts, and redirect plain HTTP.
	r := &http.Request{Method: http.MethodGet, Host: state.ExactHost(to.Hosts), Header: http.Header{"User-Agent": {"isonomia-approve-hosts"}, "X-Forwarded-Proto": {"https"}}}
	r.URL = &url.URL{Scheme: "http", Host: r.Host, Opaque: path, RawQuery: strings.TrimPrefix(query+"&domain="+host, "&")}
	match.rule.setRequestHeaders(r)
	switch status, err := a.server.balancer.statusOf(r.WithContext(ctx), match.rule); {
	case err != nil:
		return hostUnanswered, fmt.Errorf("its service does not respond: %w", err)
	case status/100 == 2:
		return hostApproved, nil
	case status/100 == 4 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests:
		return hostRefused, nil
	default:
		return hostUnanswered, fmt.Errorf("it answered with status %d, but 2xx approves and 4xx refuses", status)
	}
}

// statusOf sends a GET of the proxy's own to the service of a rule.
func (b *balancer) statusOf(r *http.Request, rule *pathRule) (int, error) {
	s := upstreamSelection{upstreamDestination: rule.destination(r), site: state.AnyHost, shares: true, repeatable: true}
	s.target = rule.nextBackend(b.dialer)
	for {
		attempt, err := b.connectToInstance(r.Context(), &s)
		if err != nil {
			return 0, err
		}
		response, err := attempt.RoundTrip(r)
		if err == nil {
			_, _ = io.CopyN(io.Discard, response.Body, maxForwardAuthBodyBytes) // so that the connection can be reused
			response.Body.Close()
			b.finishAttempt(attempt)
			return response.StatusCode, nil
		}
		b.finishAttempt(attempt)
		if !attempt.reused || r.Context().Err() != nil {
			return 0, err
		}
		s.failedNodes = append(s.failedNodes, attempt.pool.node) // the service may have just closed the idle connection
	}
}
